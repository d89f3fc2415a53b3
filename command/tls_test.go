package command

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/internal/network/gossip"
	"github.com/sheaf-run/agent/internal/network/pki"
)

// createFiles runs a command that creates files in dir, and returns their names.
func createFiles(t *testing.T, dir string, args ...string) []string {
	t.Helper()
	out, _, err := execute(t, append(args, "-dir", dir)...)
	if err != nil {
		t.Fatalf("agent %s: %v", strings.Join(args, " "), err)
	}
	return strings.Fields(out)
}

func TestTLSCreatesCertificates(t *testing.T) {
	dir := t.TempDir()
	ca := createFiles(t, dir, "tls", "init")
	if len(ca) != 2 || filepath.Base(ca[0]) != "ca.pem" || filepath.Base(ca[1]) != "ca-key.pem" {
		t.Fatalf("got files %q, want the CA's certificate and key", ca)
	}
	for _, c := range []struct {
		args string
		want pki.Identity
		base string
	}{
		{"-server -name s1 -ip 10.0.0.1,10.0.0.2 -dns s1.example.com", pki.Identity{Role: pki.Server, Region: "global", Name: "s1"},
			"global-server-s1"},
		{"-client -region eu -name c1 -days 30", pki.Identity{Role: pki.Client, Region: "eu", Name: "c1"}, "eu-client-c1"},
		{"-cli", pki.Identity{Role: pki.CLI, Region: "global", Name: "operator"}, "global-cli-operator"},
	} {
		files := createFiles(t, dir, append([]string{"tls", "cert"}, strings.Fields(c.args)...)...)
		if len(files) != 2 || files[0] != filepath.Join(dir, c.base+".pem") || files[1] != filepath.Join(dir, c.base+"-key.pem") {
			t.Fatalf("tls cert %s: got files %q, want those of %s", c.args, files, c.base)
		}
		if info, err := os.Stat(files[1]); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: got mode %v, %v, want 0600", files[1], info.Mode(), err)
		}
		keys, err := pki.LoadKeys(pki.Files{CA: ca[0], Cert: files[0], Key: files[1]})
		if err != nil || keys.Identity() != c.want {
			t.Errorf("tls cert %s: got %v, want %v", c.args, err, c.want)
		}
	}
	out, _, err := execute(t, "tls", "show", filepath.Join(dir, "global-server-s1.pem"), "-json")
	var shown []certificateInfo
	if err != nil || json.Unmarshal([]byte(out), &shown) != nil || len(shown) != 1 {
		t.Fatalf("tls show: got %s, %v, want one certificate", out, err)
	}
	s := shown[0]
	if s.Role != pki.Server || s.Name != "s1" || strings.Join(s.IPs, " ") != "10.0.0.1 10.0.0.2 127.0.0.1 ::1" ||
		strings.Join(s.DNS, " ") != "server.global.sheaf s1.server.global.sheaf s1.example.com localhost" {
		t.Errorf("got %+v, want server s1 with all its names", s)
	}
	if days := time.Until(s.Until).Hours() / 24; days < 364 || days > 366 {
		t.Errorf("got a validity of %v days, want 365", days)
	}
}

func TestTLSUsageErrors(t *testing.T) {
	dir, empty := t.TempDir(), t.TempDir()
	createFiles(t, dir, "tls", "init", "-days", "100")
	createFiles(t, dir, "tls", "cert", "-client", "-name", "c1", "-days", "10")
	before, err := os.ReadFile(filepath.Join(dir, "ca-key.pem"))
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ args, want string }{
		{"tls init", "already exists"},
		{"tls init -days 0", "must be 1 to"},
		{"tls cert -client -name c1 -days 10", "already exists"},
		{"tls cert -name x", "one of -server, -client and -cli"},
		{"tls cert -server -client -name x", "one of -server, -client and -cli"},
		{"tls cert -server -name x", "outlive its CA"},
		{"tls cert -server -name ../x -days 1", "may not hold"},
		{"tls cert -server -name x -days 1 -ip example.com", "use -dns for names"},
		{"tls cert -server -name x -days 1 -dns server.eu.sheaf", "ends in .sheaf"},
		{"tls show /nowhere", "no such file"},
		{"tls show " + filepath.Join(dir, "ca-key.pem"), "PRIVATE KEY"},
		{"tls cert -server -name x -dir " + empty, "agent tls init"},
		{"tls", "needs a command"},
		{"gossip keygen x", "takes no arguments"},
		{"operator keyring install", "takes one key"},
	} {
		args := strings.Fields(c.args)
		if len(args) > 2 && args[0] == "tls" && args[1] != "show" && !strings.Contains(c.args, "-dir") || c.args == "tls init" {
			args = append(args, "-dir", dir)
		}
		_, code, err := execute(t, args...)
		if code != exit.Usage || err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("agent %s: got exit code %d and %v, want 2 and %q", c.args, code, err, c.want)
		}
	}
	after, err := os.ReadFile(filepath.Join(dir, "ca-key.pem"))
	if err != nil || string(after) != string(before) {
		t.Error("got another CA key, want it unchanged")
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "global-server-*")); len(left) > 0 {
		t.Errorf("got files %q, want none from rejected commands", left)
	}
}

func TestGossipKeygen(t *testing.T) {
	one, _, err := execute(t, "gossip", "keygen")
	if err != nil {
		t.Fatal(err)
	}
	two, _, _ := execute(t, "gossip", "keygen")
	key, err := gossip.ParseKey(strings.TrimSpace(one))
	if err != nil || len(key) != 32 || one == two {
		t.Errorf("got keys %q and %q, %v, want two different ones of 32 bytes", one, two, err)
	}
}

// TestDevAgentKeyring: an open dev agent has no keys to rotate, and reports that.
func TestDevAgentKeyring(t *testing.T) {
	startDev(t, "-open")
	_, code, err := execute(t, "operator", "keyring", "list")
	if code != exit.Usage || err == nil || !strings.Contains(err.Error(), "gossip is not encrypted") {
		t.Errorf("got exit code %d and %v, want a usage error about encryption", code, err)
	}
}
