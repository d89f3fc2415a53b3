package tasks

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/internal/testkit/needs"
)

func pluginBlock(name, sum, more string) string {
	return fmt.Sprintf("  plugin %q {\n    sha256 = %q\n    %s\n  }\n", name, sum, more)
}

// writePlugin writes a program to a plugin directory and returns its checksum.
func writePlugin(t *testing.T, dir, name string, program []byte) string {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, name), program, 0o755); err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("%x", sha256.Sum256(program))
}

// TestPlugins: a plugin with a listed checksum runs jobs. One with another checksum, and one that crashes, speaks another protocol or never
// responds, is reported with the reason; everything else keeps working.
func TestPlugins(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	program, err := os.ReadFile(jobtest.BuildProgram(t, "../../drivers/plugin/example"))
	if err != nil {
		t.Fatal(err)
	}
	blocks := pluginBlock("example", writePlugin(t, dir, "example", program), `config = { greeting = "hello from" }`)
	writePlugin(t, dir, "changed", program)
	blocks += pluginBlock("changed", strings.Repeat("ab", 32), "")
	blocks += pluginBlock("crash", writePlugin(t, dir, "crash", []byte("#!/bin/sh\necho the disk is on fire >&2\nexit 3\n")), "")
	blocks += pluginBlock("future", writePlugin(t, dir, "future", []byte("#!/bin/sh\necho '1|99|unix|/nowhere|grpc|'\nexec sleep 600\n")),
		"")
	blocks += pluginBlock("silent", writePlugin(t, dir, "silent", []byte("#!/bin/sh\nexec sleep 600\n")), "")
	writePlugin(t, dir, "unlisted", program)
	a := jobtest.StartCombined(t, `drivers = ["mock"]`, fmt.Sprintf("plugin_dir = %q", dir), blocks)
	status := a.MustRun("node", "status", nodeName(t, a))
	for name, wantMessage := range map[string]string{
		"example": "healthy", "mock": "healthy", "changed": "does not have the sha256", "crash": "the disk is on fire", "future": "version",
		"silent": "timeout",
	} {
		line := ""
		for l := range strings.Lines(status) {
			if strings.HasPrefix(l, "driver "+name+" ") {
				line = l
			}
		}
		if !strings.Contains(line, wantMessage) || (wantMessage == "healthy") == strings.Contains(line, "not healthy") {
			t.Errorf("driver %s: got %q, want %q in it\n%s", name, line, wantMessage, status)
		}
	}
	if strings.Contains(status, "unlisted") {
		t.Errorf("got an unlisted plugin:\n%s", status)
	}
	job := func(driver string) string {
		return jobspec(t, fmt.Sprintf(`
job "j" {
  count = 3
  task "t" {
    driver = %q
    config {
      say = "partition ${partition.index}"
    }
  }
}`, driver))
	}
	a.MustRun("job", "run", "-id", "r", job("example"))
	if out := a.MustRun("job", "logs", "-partition", "2", "r"); logPrefix.ReplaceAllString(out, "") != "hello from partition 2\n" {
		t.Errorf("got log %q, want the plugin's greeting", out)
	}
	if r := a.Run("job", "run", job("unlisted")); r.Code != 2 || !strings.Contains(r.Stderr, `there is no driver "unlisted"`) {
		t.Errorf("unknown driver: got exit code %d, want 2 and the expected message\n%s", r.Code, r.Stderr)
	}
	bad := jobspec(t, `
job "j" {
  count = 1
  task "t" {
    driver = "example"
    config {
      shout = "x"
    }
  }
}`)
	if r := a.Run("job", "run", bad); r.Code != 3 || !strings.Contains(r.Stdout+r.Stderr, "shout") {
		t.Errorf("unknown argument: got exit code %d, want 3 and the expected message\n%s%s", r.Code, r.Stdout, r.Stderr)
	}
}

// nodeName returns the name of the only node.
func nodeName(t *testing.T, a *harness.Agent) string {
	t.Helper()
	return strings.TrimSpace(a.MustRun("node", "list", "-q"))
}

// TestPluginConfiguration: the agent does not start if others could replace its plugins.
func TestPluginConfiguration(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	ok := strings.Repeat("ab", 32)
	open := t.TempDir()
	writePlugin(t, open, "p", []byte("#!/bin/sh\n"))
	shared := t.TempDir()
	writePlugin(t, shared, "p", []byte("#!/bin/sh\n"))
	linked := t.TempDir()
	others := t.TempDir()
	writePlugin(t, others, "p", []byte("#!/bin/sh\n"))
	plain := t.TempDir()
	for _, err := range []error{
		os.Chmod(filepath.Join(open, "p"), 0o775),
		os.Chmod(shared, 0o1777),
		os.Symlink("/bin/true", filepath.Join(linked, "p")),
		os.Chown(others, 1234, 1234),
		os.WriteFile(filepath.Join(plain, "p"), []byte("#!/bin/sh\n"), 0o644),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	for name, c := range map[string]struct{ dir, plugins, says string }{
		"file others can write":      {open, pluginBlock("p", ok, ""), "other users can write to"},
		"directory others can write": {shared, pluginBlock("p", ok, ""), "other users can write to"},
		"link":                       {linked, pluginBlock("p", ok, ""), "is not an executable file"},
		"somebody's directory":       {others, pluginBlock("p", ok, ""), "does not belong to root"},
		"not executable":             {plain, pluginBlock("p", ok, ""), "is not an executable file"},
		"not there":                  {t.TempDir(), pluginBlock("p", ok, ""), "there is no file"},
		"relative":                   {"plugins", pluginBlock("p", ok, ""), "is not absolute"},
		"shadow":                     {plain, pluginBlock("exec", ok, ""), "belongs to a built-in driver"},
		"twice":                      {plain, pluginBlock("p", ok, "") + pluginBlock("p", ok, ""), "it is listed twice"},
		"climbing":                   {plain, pluginBlock("../p", ok, ""), "may not hold"},
		"short sum":                  {plain, pluginBlock("p", ok[:62], ""), "64 hexadecimal digits"},
		"no sum":                     {plain, "  plugin \"p\" {\n  }\n", "sha256"},
	} {
		r := jobtest.StartRejected(t, harness.Config{Body: harness.ClientBlock(fmt.Sprintf("plugin_dir = %q", c.dir), c.plugins)})
		if r.Code == 0 || !strings.Contains(r.Stderr, c.says) {
			t.Errorf("%s: got exit code %d and %s, want a failure with %q", name, r.Code, r.Stderr, c.says)
		}
	}
}
