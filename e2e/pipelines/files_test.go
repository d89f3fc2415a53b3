package pipelines

import (
	"strings"
	"testing"
)

// TestFilesNextToTheJobspec: a task gets what its settings name, the run reports the rest, and the remedies work.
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
	run("", "", "got a 0.", "names, not .toolrc, more/;", "add -L to find")
	p.ran()
	p.write("conf/unrelated", "")
	run("", "", "got a 0.", "names, not conf/unrelated, .toolrc, more/;")
	if got := p.ran(); len(got) > 0 {
		t.Errorf("got runs of %q after an unrelated edit, want none", got)
	}
	if out := run("-L", "# .toolrc more/ conf/", "got abc 1."); strings.Contains(out, ", not ") {
		t.Errorf("got\n%s\nwant no unseen files", out)
	}
}

// TestLimitsOfReuse: a run names an editable install and hidden matches, and says what reuse does not compare.
func TestLimitsOfReuse(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	for name, content := range map[string]string{"bin/python": "#!/bin/sh\n", "pyvenv.cfg": "", "src/u.py": "", "in/.d/a.csv": "",
		"lib/python3/site-packages/u.pth": p.dir + "/src\n", "p.hcl": `job "a" {
  input "in" { source = "in" }
  split { glob = "**/*.csv" }
  shell = "python"
}`} {
		p.write(name, content)
	}
	for _, reused := range []bool{false, true} {
		out := p.run("state", 0, "run", "p.hcl")
		if !strings.Contains(out, `does not notice changes to "`+p.dir+`/src"`) || !strings.Contains(out, "1 match is hidden") ||
			strings.Contains(out, "are not compared; -rerun") != reused {
			t.Errorf("got\n%s\nwant warnings about src and .d, and the limit of reuse: %t", out, reused)
		}
	}
}

// TestPathsAndOldFolders: a run says how paths differ from a shell's, and names the folder of a job that the file no longer has.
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
	const links, item, orphan = "inputs and outputs are links", "${item.path} is a temporary", "no job of this file updates it"
	out := run("wc -l ${item.path}", "m")
	if !strings.Contains(out, links) || !strings.Contains(out, item) || strings.Contains(out, orphan) {
		t.Errorf("got\n%s\nwant %q and %q, and not %q", out, links, item, orphan)
	}
	const script = "wc -l in/${item.name}"
	out = run(script, "m", "-only", "a")
	if !strings.Contains(out, links) || strings.Contains(out, item) || strings.Contains(out, orphan) {
		t.Errorf("got\n%s\nwant %q, and neither %q nor %q", out, links, item, orphan)
	}
	if out := run(script, "n"); !strings.Contains(out, `"out/m" has the outputs of an earlier run`) || strings.Count(out, orphan) != 1 {
		t.Errorf("got\n%s\nwant a warning about out/m only", out)
	}
	if got, want := p.tree("out/n/all")["n"], "o/a.txt\n1 in/a.txt\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
