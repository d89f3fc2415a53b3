package pipelines

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/jobspec"
)

// TestFilesNextToTheJobspec: a task gets what its settings name and what it has missed. The run reports the rest, and the remedy works.
func TestFilesNextToTheJobspec(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	files := map[string]string{"c.yml": "words: conf/*.txt\n", "conf/a.txt": "a", ".toolrc": "b", "more/c": "c", ".env": "d",
		"in/1": ""}
	for name, content := range files {
		p.write(name, content)
	}
	run := func(flag, comment string, wants ...string) string {
		t.Helper()
		p.write("p.hcl", `job "a" {
  input "in" { source = "in" }
  shell = <<-EOT
    echo a >> "$RAN"; x=rc y=re z=nv
    echo "got $(cat $(cut -c8- c.yml) .tool$x mo$y/c .e$z 2>/dev/null) $(find `+flag+` in -type f | wc -l)." `+comment+`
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
	p.write(".sheafignore", ".env\n")
	run("", "", "got abc 1.")
	p.ran()
	run("", "", "got abc 1.", "1 reused")
	p.wantRan("with the files that it has missed")
	p.write("more/c", "C")
	run("", "", "got abC 1.", "(changed task since")
	p.write(".sheafignore", "")
	if out := run("-L", "; : .env", "got abCd 1."); strings.Contains(out, "warning") {
		t.Errorf("got\n%s\nwant no missed files", out)
	}
	p.write("p.hcl", "job \"a\" {\n shell = \"z=nv; cat .e$z || true # .env\"\n}")
	if out := p.run("state", 3, "run", "p.hcl"); !strings.Contains(out, `".env" looks like a secret`) {
		t.Errorf("got\n%s\nwant an error about the file that only a comment names", out)
	}
}

// TestJobRunsOnceMore: only the job that has missed a file runs again, and those after it. A failure for want of the file does not count.
func TestJobRunsOnceMore(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	p.write("big.json", "5")
	p.write("p.hcl", `job "first" {
  reuse = false
  shell = "echo first >> \"$RAN\""
}
job "fit" {
  after = ["first"]
  shell = "m=big; cat $m.js$(echo on) > rates/rate"
  output "rates" {}
}
job "report" {
  input "rates" { source = "job://fit/rates" }
  shell = "echo report >> \"$RAN\"; echo rate $(cat rates/rate)"
}`)
	if out := p.run("state", 0, "run", "p.hcl"); !strings.Contains(out, "rate 5") || strings.Contains(out, "warning") {
		t.Errorf("got\n%s\nwant the rate of the file, and no warning", out)
	}
	p.wantRan("with a missed file", "first", "report")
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
	p.write("in/b.csv", "")
	p.write("p.hcl", `job "a" {
  input "in" { source = "in" }
  split { glob = "**/*.csv" }
  shell = "true"
}`)
	for range 2 {
		if out := p.run("state", 0, "run", "p.hcl"); !strings.Contains(out, "1 hidden name was skipped") {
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
