package project

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/userfiles/deps"
)

// newMissed returns the Missed of a project that ignores most of its files. Its items are in/a and in/b.
func newMissed(t *testing.T) *Missed {
	t.Chdir(t.TempDir())
	create(t, map[string]string{".gitignore": "*\n!main.py\n", "main.py": "", "local.ini": "", "my data.csv": "", "util.py": "",
		"pkg/__init__.py": "", "gen/a": "", "gen/sub/b": "", "gen/c": "", "v/pyvenv.cfg": "", "__pycache__/m.pyc": "", ".DS_Store": "",
		"quiet": "", "in/a": "", "in/b": "", "out/old": "", "given": "", "results/sub/r": ""})
	state := t.TempDir()
	history, err := OpenHistory(state)
	must(t, err)
	info, err := os.Stat("results/sub/r")
	must(t, err)
	history.Add("results/sub/r", info, 0)
	history.Close()
	history, err = OpenHistory(state)
	must(t, err)
	t.Cleanup(history.Close)
	tree, err := New(history)
	must(t, err)
	b := NewBuilder(tree)
	for _, name := range []string{"in/a", "in/b", "out"} {
		b.Omit(name)
	}
	must(t, b.AddWith("given"))
	_, errA := b.AddItem("in/a")
	_, errB := b.AddItem("in/b")
	must(t, errors.Join(errA, errB, b.AddProject(".", true)))
	return tree.NewMissed(&deps.Scope{Dir: tree.workDir, Ignore: []string{"quiet"}}, "out", "sh", "run.sh")
}

// absent returns accesses to paths that a task did not find.
func absent(paths ...string) (list []deps.Access) {
	for _, p := range paths {
		list = append(list, deps.Access{Path: p, Stamp: deps.Stamp{Kind: deps.Absent}})
	}
	return list
}

func probed(paths ...string) *deps.Trace { return &deps.Trace{Accesses: absent(paths...)} }

// listed returns the trace of a task that has seen some sorted names in a directory.
func listed(l deps.Listing, names ...string) *deps.Trace {
	l.Names = deps.NewSetID(absent(names...))
	return &deps.Trace{Listings: []deps.Listing{l}, Sets: deps.Sets{l.Names: absent(names...)}}
}

func TestMissed(t *testing.T) {
	python := deps.Listing{Dir: ".", Python: true}
	for name, c := range map[string]struct {
		traces []*deps.Trace
		failed bool
		want   []string
	}{
		"probed":            {traces: []*deps.Trace{probed("local.ini", "gen", "nowhere", "..")}, want: []string{"gen", "local.ini"}},
		"outside the scope": {traces: []*deps.Trace{probed("quiet", "__pycache__/m.pyc")}},
		"earlier results":   {traces: []*deps.Trace{probed("results", "results/sub/r")}},
		"found or removed": {traces: []*deps.Trace{{Accesses: []deps.Access{{Path: "given", Stamp: deps.Stamp{Kind: deps.File}},
			{Path: "local.ini", Use: deps.Changed, Stamp: deps.Stamp{Kind: deps.Absent}}}}}},
		"set of an earlier trace": {traces: []*deps.Trace{{Sets: deps.Sets{1: absent("local.ini"), 2: absent("util.py")}},
			{Shared: []deps.SetID{1}}}, want: []string{"local.ini"}},
		"listing": {traces: []*deps.Trace{listed(deps.Listing{Dir: "."}, "gen", "in", "pkg")},
			want: []string{"local.ini", "my data.csv", "util.py"}},
		"items of other tasks": {traces: []*deps.Trace{listed(deps.Listing{Dir: "in"}, "a"), listed(deps.Listing{Dir: "in"}, "b")},
			want: []string{"in/a", "in/b"}},
		"Python's listing": {traces: []*deps.Trace{listed(python, "main.py")}},
		"Python's listing, and a file of that kind": {
			traces: []*deps.Trace{listed(deps.Listing{Dir: ".", Python: true, Extensions: []string{".csv"}})}},
		"Python's listing, and a failure": {traces: []*deps.Trace{listed(python, "main.py")}, failed: true,
			want: []string{"pkg", "util.py"}},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMissed(t)
			for _, trace := range c.traces {
				_ = m.Add(trace, c.failed)
			}
			if got, _ := m.Paths(); !slices.Equal(got, c.want) || (m.Warning("") == "") != (c.want == nil) {
				t.Errorf("got %q and the warning %q, want %q", got, m.Warning(""), c.want)
			}
		})
	}
}

// TestWhatFailsATask: tasks succeeded although they had asked for the item of another, by its name or by a glob.
func TestWhatFailsATask(t *testing.T) {
	items, modules := deps.Listing{Dir: "in"}, deps.Listing{Dir: "in", Python: true}
	for name, c := range map[string]struct {
		trace      *deps.Trace
		code, want string
	}{
		"another item":            {trace: probed("in/b"), want: "in/b"},
		"in -o":                   {trace: probed("out/old")},
		"in an environment":       {trace: probed("v/pyvenv.cfg")},
		"listing":                 {trace: listed(items, "a"), code: "gdalinfo $1"},
		"listing and a glob":      {trace: listed(items, "a"), code: "cat in/*", want: "in/b"},
		"glob in a comment":       {trace: listed(items, "a"), code: "ls # in/*"},
		"bare glob":               {trace: listed(items, "a"), code: "ls *"},
		"glob without a listing":  {trace: probed(), code: "cat in/*"},
		"Python's glob":           {trace: listed(modules, "a"), code: `python -c 'glob.glob("in/*")'`, want: "in/b"},
		"Python lists for module": {trace: listed(modules, "a"), code: "cat in/*"},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMissed(t)
			create(t, map[string]string{"run.sh": c.code})
			c.trace.Accesses = append(c.trace.Accesses, deps.Access{Path: "run.sh", Use: deps.Opened, Stamp: deps.Stamp{Kind: deps.File}})
			got := new(deps.MissedError)
			if errors.As(m.Add(c.trace, false), &got); got.Path != c.want {
				t.Errorf("got %q missed, want %q", got.Path, c.want)
			}
		})
	}
}

func TestLaterFileIsNotMissed(t *testing.T) {
	m := newMissed(t)
	time.Sleep(50 * time.Millisecond) // the clock of the file system lags
	create(t, map[string]string{"later": ""})
	if err := m.Add(probed("later"), false); err != nil || m.Warning("") != "" {
		t.Errorf("got %q, want no warning", m.Warning(""))
	}
}

// TestMissedWarning: the remedy sends several files by their directory, and can be pasted.
func TestMissedWarning(t *testing.T) {
	m := newMissed(t)
	_ = m.Add(probed("gen/a", "gen/c", "gen/sub/b", "local.ini", "my data.csv"), false)
	for _, want := range []string{`"gen/a", "gen/c", "gen/sub/b" and 2 more`, "add -with gen -with local.ini -with 'my data.csv';"} {
		if got := m.Warning(""); !strings.Contains(got, want) {
			t.Errorf("got %q, want it to contain %q", got, want)
		}
	}
}
