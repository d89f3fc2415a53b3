package resume

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// TestTransparency: a command has the same result with and without a trace. Where there can be none, one warning says so, once.
func TestTransparency(t *testing.T) {
	needs.Require(t, needs.CheckRoot(), needs.CheckPrograms("python3", "node", "strace"))
	t.Parallel()
	for _, c := range []struct {
		name, flags, script, stdout string
		code                        int
		untraced                    bool
	}{
		{name: "a timeout", flags: "-timeout 1s", script: "echo begun; sleep 600; echo ended", stdout: "begun\n", code: 3},
		{name: "a memory limit", flags: "-memory 40M", code: 3,
			script: `python3 -c "import time; b = b\"x\" * 2**28; time.sleep(600)"; echo ended`},
		{name: "a background process", script: "(sleep 0.2; cat {} > late) & echo early; wait; cat late", stdout: "early\n1\n"},
		{name: "a process that outlives its shell", script: "(sleep 0.2; cat {}) &", stdout: "1\n"},
		{name: "Node", script: `node -e "fs.promises.readFile(process.argv[1], \"utf8\").then(console.log)" {}`,
			stdout: "1\n\n"},
		{name: "set-ID", script: "./id -u; cat {}", stdout: "0\n1\n", untraced: true},
		{name: "strace", script: "strace -qq -e trace=none cat {}", stdout: "1\n", untraced: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			p := newProject(t, map[string]string{"a": "1\n", "id": harness.ReadFile(t, "/usr/bin/id")})
			p.check(os.Chown(p.path("id"), 0, 0))
			p.check(os.Chmod(p.path("id"), 0o755|os.ModeSetuid))
			for i, flags := range []string{"", "-resume -redo a", "-resume -redo a"} {
				got := p.run("agent run a " + c.flags + " " + flags + " -- '" + c.script + "'")
				warnings := 0
				if c.untraced && i == 1 {
					warnings = 1
				}
				if got.Stdout != c.stdout || got.Code != c.code || strings.Count(got.Stderr, "without a trace") != warnings {
					t.Errorf("run %d: got %+v, want stdout %q, code %d and %d warnings", i, got, c.stdout, c.code, warnings)
				}
			}
		})
	}
}

// TestTracedCommand: under a debugger, tasks run without a trace.
func TestTracedCommand(t *testing.T) {
	needs.Programs(t, "strace")
	t.Parallel()
	p := newProject(t, map[string]string{"a": "1\n"})
	got := p.mustRun(`strace -f -qq -e trace=none -e signal=none "$0" run a -resume -- 'cat {}; echo {} >> $CALLS'`)
	warnings := strings.Count(got.Stderr, "without a trace")
	if got.Stdout != "1\n" || !slices.Equal(got.calls, []string{"a"}) || warnings != 1 {
		t.Errorf("got %+v, want one task, and a warning that it has no trace", got)
	}
}
