package pipelines

import (
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// nodeCase is a job that finds files of its node, and an edit of those. $D is a directory of its own with the files a, b and sub/c.
type nodeCase struct {
	name, script string
	inJob        string // further HCL; here and in script, DIR is the value of $D
	edit         func(p *project, dir string)
	reason       string // why it runs after the edit; "" if it is reused
}

func writing(name string) func(*project, string) {
	return func(p *project, dir string) { p.write(dir+name, "edited\n") }
}

func writingProgram(name string) func(*project, string) {
	return func(p *project, _ string) { p.write(name, "#!/bin/sh\necho edited\n") }
}

func removing(name string) func(*project, string) {
	return func(p *project, dir string) { p.remove(dir + name) }
}

const untraced = `task "t" { trace = false }`

var nodeCases = []nodeCase{
	{"computed", `cat "$D/$(echo A | tr A a)"`, "", writing("a"), `/computed/a" changed`},
	{"unread", `cat "$D/a"`, "", writing("b"), ""},
	{"named-unread", `echo "DIR/a"`, "", writing("a"), ""},
	{"same-content", `cat "$D/a"`, "", func(p *project, dir string) { p.write(dir+"a", "a\n") }, ""},
	{"removed", `cat "$D/a" || echo none`, "", removing("a"), `/removed/a" is gone`},
	{"after-cd", `(cd "$D/sub"; cat ../a)`, "", writing("a"), `/after-cd/a" changed`},
	{"row", `cat ${row.f}`, `split { sweep = { f = ["DIR/a"] } }`, writing("a"), `/row/a" changed`},
	{"glob", `cat "$D"/[ab]`, "", writing("b"), `/glob/b" changed`},
	{"recursive", `grep -rh . "$D" | sort`, "", writing("sub/c"), `/recursive/sub/c" changed`},
	{"listed", `ls "$D"`, "", writing("new"), `/listed/new" is new`},
	{"listed-removed", `ls "$D"`, "", removing("b"), `/listed-removed/b" is gone`},
	{"listed-unread", `ls "$D"`, "", writing("a"), ""},
	{"probed", `[ -e "$D/new" ] && echo yes || echo no`, "", writing("new"), `/probed/new" is new`},
	{"own-link", `ln -s "$D/sub" l; cat l/c; rm l`, "", writing("sub/c"), `/own-link/sub/c" changed`},
	{"node-link", `cat "$D/link"`, "", func(p *project, dir string) { p.link(dir+"link", "b") }, `/node-link/link" changed`},
	{"venv", `.venv/bin/python m`, "", writingProgram(".venv/lib/site-packages/m.py"), `/site-packages/m.py" changed`},
	{"venv-unused", `.venv/bin/python n`, "", writingProgram(".venv/lib/site-packages/other.py"), ""},
	{"editable", `.venv/bin/python u`, "", writingProgram("src/u.py"), `/src/u.py" changed`},
	{"program", `t=to; $${t}ol`, "", writingProgram("bin/tool"), `/bin/tool" changed`},
	{"shadowed", `basename /a/b`, "", writingProgram("bin/basename"), `/basename"`},
	{"appended", `echo more >> "$D/a"`, "", writing("a"), ""},
	{"temporary", `echo x > "$D/tmp"; cat "$D/tmp"; rm "$D/tmp"`, "", writing("b"), ""},
	{"written", `echo x > "$D/a"`, "", removing("a"), `/written/a" is gone`},
	{"cached", `cat ~/.cache/c`, "", writing("../.cache/c"), `/.cache/c" changed`},
	{"cached-removed", `cat ~/.cache/d >/dev/null || true`, "", removing("../.cache/d"), ""},
	{"untraced", `cat "DIR/a"`, untraced, writing("a"), "a file that the command names has changed"},
	{"untraced-computed", `cat "$D/a" >/dev/null`, untraced, writing("a"), ""},
}

// fakePython runs a module of its environment, or of an editable install.
const fakePython = `#!/bin/sh
s=$(dirname "$0")/../lib/site-packages
if [ -e "$s/$1.py" ]; then . "$s/$1.py"; else . "$(cat "$s/u.pth")/$1.py"; fi
`

// TestFilesOfTheNode: a job runs again if, and only if, a file has changed that its task has used, however it found that.
func TestFilesOfTheNode(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	for name, content := range map[string]string{".venv/pyvenv.cfg": "", ".venv/bin/python": fakePython, "src/u.py": "echo u",
		".venv/lib/site-packages/m.py": "echo m", ".venv/lib/site-packages/n.py": "echo n", ".venv/lib/site-packages/u.pth": p.dir + "/src",
		"bin/tool": "#!/bin/sh\necho tool\n", home + ".cache/c": "", home + ".cache/d": ""} {
		p.write(name, content)
	}
	var file strings.Builder
	var all, repeated []string
	for _, c := range nodeCases {
		for _, name := range []string{"a", "b", "sub/c"} {
			p.write(home+c.name+"/"+name, name+"\n")
		}
		p.link(home+c.name+"/link", "a")
		job := fmt.Sprintf("job %[1]q {\n%s\nshell = <<EOT\necho %[1]s >> \"$RAN\"; D=~/%[1]s\n{ %[3]s; } > o/x\nEOT\noutput \"o\" {}\n}\n",
			c.name, c.inJob, c.script)
		file.WriteString(strings.ReplaceAll(job, "DIR", filepath.Join(p.home, c.name)))
		if all = append(all, c.name); c.reason != "" {
			repeated = append(repeated, c.name)
		}
	}
	p.write("p.hcl", file.String())
	p.run("state", 0, "run", "p.hcl")
	p.wantRan("at first", all...)
	p.run("state", 0, "run", "p.hcl")
	p.wantRan("without an edit")

	for _, c := range nodeCases {
		c.edit(p, home+c.name+"/")
	}
	plan := p.run("state", 0, "run", "p.hcl", "-dry-run")
	for _, c := range nodeCases {
		if !strings.Contains(plan, c.reason) {
			t.Errorf("%s: got the plan\n%s\nwant %q", c.name, plan, c.reason)
		}
	}
	if out := p.run("state", 0, "run", "p.hcl", "-o", "out"); strings.Contains(out, "warning") {
		t.Errorf("got\n%s\nwant no warning", out)
	}
	p.wantRan("after the edits", repeated...)
	p.run("state", 0, "run", "p.hcl")
	p.wantRan("in the end")
	p.run("fresh", 0, "run", "p.hcl", "-o", "fresh")
	if got, want := p.tree("out"), p.tree("fresh"); !maps.Equal(got, want) {
		t.Errorf("got\n%q\nwant\n%q", got, want)
	}
}

// TestOtherPath: PATH is not compared, but the programs that it finds are.
func TestOtherPath(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	p.write("bin/tool", "#!/bin/sh\necho old\n")
	p.write(home+"other/tool", "#!/bin/sh\necho new\n")
	p.write("p.hcl", `job "a" { shell = "echo a >> \"$RAN\"; tool" }`)
	for _, step := range []struct {
		dir, stdout string
		ran         []string
	}{{"none", "old\n", []string{"a"}}, {"empty", "old\n", nil}, {"other", "new\n", []string{"a"}}} {
		p.env = []string{fmt.Sprintf("PATH=%s/%s:%s/bin:/usr/bin:/bin", p.home, step.dir, p.dir)}
		if got := p.run("state", 0, "run", "p.hcl"); !strings.HasPrefix(got, step.stdout) {
			t.Errorf("%s: got %q, want %q", step.dir, got, step.stdout)
		}
		p.wantRan(step.dir, step.ran...)
	}
}

// perItem lists its input, and reads a file of the node for each item.
const perItem = `
job "each" {
  input "in" { source = "in" }
  split { glob = "*.txt" }
  shell = "echo ${item.name} >> \"$RAN\"; ls in/ >/dev/null; cat ${item.path} ~/ref/${item.name} > o/${item.name}"
  output "o" {}
}

job "all" {
  input "o" { source = "job://each/o" }
  shell = "echo all >> \"$RAN\"; cat o/* > all/x"
  output "all" {}
}
`

// TestItemsAndQuietRuns: a new item runs alone, and the files of reused tasks still count. Each run prints one line for each job.
func TestItemsAndQuietRuns(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	p.write("p.hcl", perItem)
	for _, name := range []string{"a", "b", "c"} {
		p.write(home+"ref/"+name+".txt", name)
	}
	p.write("in/a.txt", "1")
	lines := regexp.MustCompile(`^each-\w+ succeeded .*\nall-\w+ succeeded .*\n$`)
	for _, step := range []struct{ file, content, ran, result string }{
		{"in/b.txt", "2", "a.txt b.txt all", "1a2b"},
		{"unrelated", "", "", "1a2b"},
		{"in/c.txt", "3", "c.txt all", "1a2b3c"},
		{"unrelated", "x", "", "1a2b3c"},
		{home + "ref/a.txt", "A", "a.txt b.txt c.txt all", "1A2b3c"},
	} {
		p.write(step.file, step.content)
		var stderr strings.Builder
		cmd := p.command("state", "run", "p.hcl", "-o", "out")
		cmd.Stderr = &stderr
		if stdout, err := cmd.Output(); err != nil || len(stdout) > 0 || !lines.MatchString(stderr.String()) {
			t.Errorf("%s: got %v, stdout %q and\n%s\nwant one line for each job", step.file, err, stdout, &stderr)
		}
		p.wantRan(step.file, strings.Fields(step.ran)...)
		if got := p.tree("out")["all/all/x"]; got != step.result {
			t.Errorf("%s: got %q, want %q", step.file, got, step.result)
		}
	}
}

// TestClusterNamesChangedFile: plan -diff and explain name the file of the node that repeats a job.
func TestClusterNamesChangedFile(t *testing.T) {
	t.Parallel()
	a, dir := harness.StartDev(t), harness.TempDir(t)
	file, want := dir+"/job/j.hcl", fmt.Sprintf("%q changed", dir+"/ref")
	harness.WriteFile(t, dir+"/ref", "old\n")
	harness.WriteFile(t, file, fmt.Sprintf("job \"j\" {\nreuse = true\nshell = \"cd %s; cat $(echo REF | tr A-Z a-z)\"\n}", dir))
	a.MustRun("job", "run", file)
	if r := a.Run("job", "run", file); !strings.Contains(r.Stdout+r.Stderr, "1 reused") {
		t.Errorf("got %+v, want the partition reused", r)
	}
	harness.WriteFile(t, dir+"/ref", "new\n")
	if r := a.Run("job", "plan", "-diff", file); !strings.Contains(r.Stdout, want) {
		t.Errorf("got the plan %+v, want %q", r, want)
	}
	a.MustRun("job", "run", "-id", "edited", file)
	if got := a.MustRun("job", "logs", "edited"); !slices.Contains(strings.Fields(got), "new") {
		t.Errorf("got the log %q, want the new content", got)
	}
	if got := a.MustRun("job", "explain", "edited/0"); !strings.Contains(got, want) {
		t.Errorf("got\n%s\nwant %q", got, want)
	}
}
