package agent

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

func loadFiles(t *testing.T, files ...string) (Config, error) {
	t.Helper()
	dir := t.TempDir()
	for i, data := range files {
		if err := os.WriteFile(filepath.Join(dir, string(rune('a'+i))+".hcl"), []byte(data), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return LoadConfig([]string{dir})
}

func TestLaterFilesOverride(t *testing.T) {
	got, err := loadFiles(t, "name = \"one\"\nregion = \"r\"\njoin = [\"a:1\"]\nclient {\n enabled = true\n file_root \"/a\" {}\n}\n",
		"name = \"two\"\njoin = [\"b:1\"]\nports {\n http = 7000\n}\nclient {\n enabled = true\n file_root \"/b\" {}\n}\n")
	if err != nil {
		t.Fatal(err)
	}
	if got.Name != "two" || got.Region != "r" || strings.Join(got.Join, " ") != "a:1 b:1" || len(got.Client.FileRoots) != 2 {
		t.Errorf("got %+v, want the later name, the earlier region, and both lists joined", got)
	}
	if *got.Ports != (Ports{HTTP: 7000, RPC: DefaultRPCPort, Gossip: DefaultGossipPort, Federation: DefaultFederationPort}) {
		t.Errorf("got ports %+v, want the defaults for those not set", *got.Ports)
	}
}

// TestEnvironment: a configuration can use variables of the agent's environment, which must be set.
func TestEnvironment(t *testing.T) {
	t.Setenv("SHEAF_TEST_POD", "pod-1")
	got, err := loadFiles(t, "name = env(\"SHEAF_TEST_POD\")\njoin = [\"${env(\"SHEAF_TEST_POD\")}.example:1\"]\n")
	if err != nil || got.Name != "pod-1" || got.Join[0] != "pod-1.example:1" {
		t.Errorf("got %+v (%v), want the variable in name and join", got, err)
	}
}

// data_dir = "~/sheaf" made a directory named ~.
func TestPathsInTheHomeDirectory(t *testing.T) {
	t.Setenv("HOME", "/home/u")
	got, err := loadFiles(t, `data_dir = "~/sheaf"
client {
  device_dirs = ["~", "/a/~/b"]
  file_root "~/data" {}
}
tls { ca = "~/ca.pem" }`)
	if err != nil {
		t.Fatal(err)
	}
	paths := strings.Join(append(got.Client.DeviceDirs, got.DataDir, got.Client.FileRoots[0].Path, got.TLS.CA), " ")
	if want := "/home/u /a/~/b /home/u/sheaf /home/u/data /home/u/ca.pem"; paths != want {
		t.Errorf("got %q, want %q", paths, want)
	}
}

func TestConfigErrors(t *testing.T) {
	for data, wantMsg := range map[string]string{
		"nope = 1":                         "a.hcl:1",
		"name = ":                          "a.hcl:1",
		"name = env(\"SHEAF_TEST_UNSET\")": `environment variable "SHEAF_TEST_UNSET" is not set`,
		"name = here":                      "a.hcl:1",
		"name = \"../x\"\nserver {\n enabled = true\n}": "name",
		"server {\n}": "no role",
		"bind = \"0.0.0.0\"\nserver {\n enabled = true\n}":                  "-insecure",
		"bind = \"here\"\nserver {\n enabled = true\n}":                     "IP address",
		"server {\n enabled = true\n retention {\n runs = -1\n }\n}":        "retention.runs",
		"server {\n enabled = true\n retention {\n age = \"soon\"\n }\n}":   "retention.age",
		"client {\n enabled = true\n gc {\n disk_usage = 101\n }\n}":        "gc.disk_usage",
		"client {\n enabled = true\n gc {\n interval = \"1\"\n }\n}":        "gc.interval",
		"client {\n enabled = true\n containerd {\n images = \"1s\"\n }\n}": "containerd.images",
		"client {\n enabled = true\n drivers = [\"x\"]\n}":                  "known: ",
		"client {\n enabled = true\n file_root \"x\" {}\n}":                 "not absolute",
	} {
		conf, err := loadFiles(t, data)
		if err == nil {
			_, err = conf.Finalize()
		}
		var msg string
		if err != nil {
			msg = err.Error()
			var e *sheaf.Error
			if errors.As(err, &e) {
				msg += e.Field + e.Hint
			}
		}
		if !strings.Contains(strings.ReplaceAll(msg, "a.hcl line ", "a.hcl:"), wantMsg) {
			t.Errorf("%q: got %v, want %q", data, err, wantMsg)
		}
	}
}
