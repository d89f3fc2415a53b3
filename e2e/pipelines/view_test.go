package pipelines

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// TestEnvironments: a relative entry of PATH ran the system's program. The link is no output, and no file that a task left.
func TestEnvironments(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	for name, content := range map[string]string{"bin/tool": "#!/bin/sh\necho old", ".venv/bin/tool": "#!/bin/sh\necho new",
		".venv/pyvenv.cfg": "", "p.hcl": `job "a" {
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
	if !strings.HasPrefix(out, "new\n") || strings.Contains(out, "not kept") {
		t.Errorf("got\n%s\nwant new from job b, and no files left", out)
	}
	p.write(".venv/bin/tool", "#!/bin/sh\necho newer")
	out = p.run("state", 0, "run", "p.hcl", "-o", "out")
	if !strings.HasPrefix(out, "newer\n") || p.tree("out/a/o")["x"] != "newer\nnewer\n" {
		t.Errorf("got\n%s\nand %q, want both jobs to run the edited program", out, p.tree("out/a/o"))
	}
}

// TestLostFilesAreReportedOnce: only the run whose tasks have left files or empty directories reports them.
func TestLostFilesAreReportedOnce(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	p.write("p.hcl", `job "a" {
  shell = "mkdir o/s1 o/s2; touch o/s1/hit stray"
  output "o" {}
}
job "b" {
  input "x" { source = "job://a/o" }
  split { glob = "*/" }
  shell = "touch stray"
}`)
	for run, dir := range []string{"old", "out"} {
		out := p.run("state", 0, "run", "p.hcl", "-o", dir)
		for _, text := range []string{`does not keep empty directories such as "s2/"`, "of b are not kept"} {
			if got := strings.Count(out, text); got != 1-run {
				t.Errorf("run %d: got %q %d times, want %d\n%s", run, text, got, 1-run, out)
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
	p.env = append(p.env, fmt.Sprint("SHEAF_ADDR=http://127.0.0.1:", harness.FreePort(t)))
	if got := p.run("state", 1, "partition", "checkout", "j/0", "d"); !strings.Contains(got, "`last/0`") {
		t.Errorf("got %q, want an error with last/0", got)
	}
}

// TestOverwrittenFile: a task that changes its copy of a file is told that this is not kept, whatever the size. Unless its output
// may be empty, it fails.
func TestOverwrittenFile(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	p.write("sum.txt", "old\n")
	p.write("p.hcl", `job "j" {
  shell = "echo j >> \"$RAN\"; echo new > sum.txt"
  output "o" { allow_empty = true }
}`)
	for _, want := range []string{"of j are not kept", "1 reused"} {
		if got := p.run("state", 0, "run", "p.hcl"); !strings.Contains(got, want) {
			t.Errorf("got\n%s\nwant %q", got, want)
		}
	}
	p.wantRan("in both runs", "j")
	p.write("p.hcl", `job "j" {
  shell = "echo new > sum.txt"
  output "o" {}
}`)
	if got, want := p.run("state", 3, "run", "p.hcl"), "write to o/NAME instead"; !strings.Contains(got, want) {
		t.Errorf("got\n%s\nwant %q", got, want)
	}
}
