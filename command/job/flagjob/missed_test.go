package flagjob

import (
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/userfiles/deps"
	"github.com/sheaf-run/agent/userfiles/treetest"
)

// probing returns the trace of a task that has looked for paths in vain.
func probing(paths ...string) *deps.Trace {
	trace := &deps.Trace{}
	for _, p := range paths {
		trace.Accesses = append(trace.Accesses, deps.Access{Path: p})
	}
	return trace
}

// listing returns the trace of a task that has seen one name in a directory.
func listing(dir, seen string, python bool) *deps.Trace {
	return &deps.Trace{Listings: []deps.Listing{{Dir: dir, Names: 1, Python: python}}, Sets: deps.Sets{1: {{Path: seen}}}}
}

func TestMissed(t *testing.T) {
	dir := treetest.Write(t, map[string]string{"p.hcl": "", "a.txt": "", "my b": "", ".rc": "", "d/1": "", "d/2": "", "d/.hidden": "",
		"d/x.log": "", "lib/m.py": "", "lib/n.py": "", "lib/notes": "", "scratch/1": "", "__pycache__/m.pyc": "", ".cache/a": "",
		"out/a/res/1":  "",
		".sheafignore": "*.log\nscratch/"})
	b, job := &Builder{UI: &output.UI{Stderr: io.Discard}, ResultDir: filepath.Join(dir, "out")}, shellJob(dir, "a", "true")
	attach(t, b, dir, job)
	for name, c := range map[string]struct {
		trace  *deps.Trace
		failed bool
		want   string
	}{
		"probed":            {probing("a.txt", "missing"), false, `"a.txt"`},
		"directory":         {probing("d"), false, `"d/"`},
		"many":              {probing("a.txt", "d/1", ".rc", "d/2", "my b"), false, `".rc", "a.txt", "d/1" and 2 more`},
		"ignored":           {probing("d/x.log", "scratch", "scratch/1"), false, ""},
		"caches":            {probing("__pycache__/m.pyc", ".cache"), false, ""},
		"own":               {probing("p.hcl", "out", "out/a/res/1"), false, ""},
		"elsewhere":         {probing(filepath.Join(dir, "a.txt"), "..", "."), false, ""},
		"found":             {&deps.Trace{Accesses: []deps.Access{{Path: "a.txt", Stamp: deps.Stamp{Kind: deps.File}}}}, false, ""},
		"removed":           {&deps.Trace{Accesses: []deps.Access{{Path: "a.txt", Use: deps.Changed}}}, false, ""},
		"listed":            {listing("d", "1", false), false, `"d/2"`},
		"working directory": {listing(".", "a.txt", false), false, ""},
		"modules":           {listing("lib", "m.py", true), false, ""},
		"modules, failed":   {listing("lib", "m.py", true), true, `"lib/n.py"`},
	} {
		m := b.NewMissed(job)
		_ = m.Add(c.trace, c.failed)
		_, got, _ := strings.Cut(m.Warning(), "were not sent: ")
		if got, _, _ = strings.Cut(got, "\n"); got != c.want {
			t.Errorf("%s: got %q, want the names %s", name, m.Warning(), c.want)
		}
	}

	for name, want := range map[string]string{"my b": `add file "my b" {} to its task`, "d": "add the comment # d/ to its shell"} {
		m := b.NewMissed(job)
		_ = m.Add(probing(name), false)
		if err := m.Err(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
