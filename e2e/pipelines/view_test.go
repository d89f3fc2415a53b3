package pipelines

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/harness"
)

// TestEnvironments: a relative entry of PATH ran the system's program. The link is no output, and no file that a task left.
func TestEnvironments(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	for name, content := range map[string]string{"bin/tool": "#!/bin/sh\necho old", ".venv/bin/tool": "#!/bin/sh\necho new",
		".venv/bin/python": "#!/bin/sh\n", ".venv/pyvenv.cfg": "", ".venv/lib/python3/site-packages/u.pth": p.dir + "/src\n",
		"src/u.py": "", "p.hcl": `job "a" {
  shell = "export PATH=$PWD/.venv/bin:$PATH; tool > x; .venv/bin/tool >> x"
  output "o" { path = "." }
}
job "b" {
  task "t" {
    driver = "exec"
    env    = { PATH = ".venv/bin:/bin" }
    config { command = "tool" }
  }
}`} {
		p.write(name, content)
	}
	out := p.run("state", 0, "run", "p.hcl", "-o", "out")
	if got, want := p.tree("out/a/o"), (map[string]string{"./": "", "x": "new\nnew\n"}); !maps.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if !strings.Contains(out, "\nnew\n") || !strings.Contains(out, "inputs, .venv/ and") || strings.Contains(out, "not kept") {
		t.Errorf("got\n%s\nwant new from job b, .venv/ in the rule, and no files left", out)
	}
	if out := p.run("state", 0, "run", "p.hcl"); strings.Count(out, `changes to "`+p.dir+`/src"`) != 1 {
		t.Errorf("got\n%s\nwant one warning about the editable install", out)
	}
}

// TestStandingLines: each cause is stated once, and a run that reuses everything states only those of reused results.
func TestStandingLines(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	p.write("site/x", "")
	p.write("p.hcl", `job "a" {
  shell = "mkdir o/s1 o/s2; touch o/s1/hit stray"
  output "o" {}
}
job "b" {
  input "x" { source = "job://a/o" }
  split { glob = "*/" }
  shell = "touch stray; cd '`+p.dir+`/site'"
}`)
	for run, dir := range []string{"old", "out"} {
		out := p.run("state", 0, "run", "p.hcl", "-o", dir)
		for text, want := range map[string][2]int{"tasks see only": {1, 1}, "names, not site/;": {1, 1},
			"empty directories of outputs are not kept": {1, 1}, "if it writes there": {1, 1}, "are links": {1, 0},
			"only its own files": {1, 0}, "of a, b are not kept": {1, 0}, "-collect": {0, 0}, "do not repeat writes": {0, 1}} {
			if got := strings.Count(out, text); got != want[run] {
				t.Errorf("run %d: got %q %d times, want %d\n%s", run, text, got, want[run], out)
			}
		}
	}
}

func TestInputInResultFolder(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	p.write("p.hcl", `job "a" {
  shell = "touch o/x"
  output "o" {}
}
job "b" {
  input "x" { source = "out/a/o" }
  shell = "ls x/"
}`)
	check := func(args ...string) {
		t.Helper()
		if out := p.run("state", 2, append([]string{"run", "p.hcl"}, args...)...); !strings.Contains(out, `source = "job://a/o"`) {
			t.Errorf("%q: got\n%s\nwant a hint at job://", args, out)
		}
	}
	check()
	check("-o", "out")
	p.run("state", 0, "run", "p.hcl", "-o", "out", "-only", "a")
	check("-o", "out")
}

// TestLocalRunIsSuggested: the name of a local job means nothing to other commands, but `last` does.
func TestLocalRunIsSuggested(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	p.write("p.hcl", `job "j" { shell = "true" }`)
	p.run("state", 0, "run", "p.hcl")
	cmd := p.command("state", "partition", "checkout", "j/0", "d")
	cmd.Env = append(cmd.Env, fmt.Sprint("SHEAF_ADDR=http://127.0.0.1:", harness.FreePort(t)))
	if got, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(got), "`last/0`") {
		t.Errorf("got %q, %v, want an error with last/0", got, err)
	}
}

// TestOverwrittenFile: a task that changes its copy of a file is told that this is not kept, whatever the size.
func TestOverwrittenFile(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	p.write("sum.txt", "old\n")
	p.write("p.hcl", `job "j" {
  shell = "echo new > sum.txt"
  output "o" {}
}`)
	for _, want := range []string{"of j are not kept", "do not repeat writes outside their outputs"} {
		if got := p.run("state", 0, "run", "p.hcl"); !strings.Contains(got, want) {
			t.Errorf("got\n%s\nwant %q", got, want)
		}
	}
}
