package pipelines

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/jobspec"
)

// TestFilesNextToTheJobspec: a task gets what its settings name, the run reports what it missed, and the remedies work.
func TestFilesNextToTheJobspec(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	files := map[string]string{"c.yml": "words: conf/*.txt\n", "conf/a.txt": "a", ".toolrc": "b", "more/c": "c", "in/1": ""}
	for name, content := range files {
		p.write(name, content)
	}
	run := func(flag, comment string, wants ...string) string {
		t.Helper()
		p.write("p.hcl", `job "a" {
  input "in" { source = "in" }
  shell = <<-EOT
    echo a >> "$RAN"; x=rc y=re
    echo "got $(cat $(cut -c8- c.yml) .tool$x mo$y/c 2>/dev/null) $(find `+flag+` in -type f | wc -l)." `+comment+`
  EOT
}`)
		out := p.run("state", 0, "run", "p.hcl")
		for _, want := range wants {
			if !strings.Contains(out, want) {
				t.Errorf("got\n%s\nwant %q", out, want)
			}
		}
		return out
	}
	run("", "", "got a 0.", `were not sent: ".toolrc", "more/c"`, "add the comment # .toolrc")
	p.ran()
	p.write("conf/unrelated", "")
	run("", "", "got a 0.", `were not sent: ".toolrc", "conf/unrelated", "more/c"`)
	p.wantRan("after an unrelated edit")
	if out := run("-L", "# .toolrc more/ conf/", "got abc 1."); strings.Contains(out, "warning") {
		t.Errorf("got\n%s\nwant no missed files", out)
	}
}

// TestMissedFilesOfFailure: a job that fails names what it missed, also files that are too large, but not what .sheafignore lists.
func TestMissedFilesOfFailure(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	for name, content := range map[string]string{"big": strings.Repeat("x", jobspec.MaxFileBytes+1), "x.log": "", "unused": "",
		".sheafignore": "*.log", "p.hcl": `job "a" { shell = "e=log; cat big x.$e" }`} {
		p.write(name, content)
	}
	if got, want := p.run("state", 3, "run", "p.hcl"), "were not sent: \"big\"\n"; !strings.Contains(got, want) {
		t.Errorf("got\n%s\nwant %q", got, want)
	}
}

// TestHiddenMatches: a run names hidden matches, even if it reuses them.
func TestHiddenMatches(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	p.write("in/.d/a.csv", "")
	p.write("p.hcl", `job "a" {
  input "in" { source = "in" }
  split { glob = "**/*.csv" }
  shell = "true"
}`)
	for range 2 {
		if out := p.run("state", 0, "run", "p.hcl"); !strings.Contains(out, "1 match is hidden") {
			t.Errorf("got\n%s\nwant a warning about .d", out)
		}
	}
}

// TestPathsAndOldFolders: a task has relative paths for its items, and a run names the folder of a job that the file no longer has.
func TestPathsAndOldFolders(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	p.write("in/a.txt", "a\n")
	p.write("out/mine/x", "")
	run := func(script, second string, args ...string) string {
		t.Helper()
		p.write("p.hcl", `job "a" {
  input "in" { source = "in" }
  split { glob = "*.txt" }
  shell = "`+script+` > o/$(ls in)"
  output "o" {}
}
job "`+second+`" {
  input "o" { source = "job://a/o" }
  shell = "find o/ -type f | cat - o/* > all/n"
  output "all" {}
}`)
		return p.run("state", 0, append([]string{"run", "p.hcl", "-o", "out"}, args...)...)
	}
	const script, orphan = "wc -l in/${item.name}", "no job of this file updates it"
	if out := run("wc -l ${item.path}", "m") + run(script, "m", "-only", "a"); strings.Contains(out, orphan) {
		t.Errorf("got\n%s\nwant no %q", out, orphan)
	}
	if out := run(script, "n"); !strings.Contains(out, `"out/m" has the outputs of an earlier run`) || strings.Count(out, orphan) != 1 {
		t.Errorf("got\n%s\nwant a warning about out/m only", out)
	}
	if got, want := p.tree("out/n/all")["n"], "o/a.txt\n1 in/a.txt\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
