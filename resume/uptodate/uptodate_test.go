package uptodate

import (
	"bytes"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/resume/untraced"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// fixture is a working directory and the state of one command in it.
type fixture struct {
	t        *testing.T
	state    string
	command  Command
	glob     string
	limit    int64
	messages string
	lines    []string // a list of commands, instead of the glob

	traced  bool
	reads   []string            // what each task opens, other than its item
	lists   []string            // the directories that each task lists
	written map[string]deps.Use // by the present task
}

func newFixture(t *testing.T, command ...string) *fixture {
	t.Chdir(t.TempDir())
	f := &fixture{t: t, command: Command{Args: command, OutDir: "out"}, glob: "*.txt", limit: journal.MaxStdoutBytes,
		written: map[string]deps.Use{}}
	f.state = f.newStateDir()
	f.write("a.txt", "a")
	f.write("b.txt", "b")
	return f
}

// newStateDir returns an empty directory. Nothing below the second directory above it is compared.
func (f *fixture) newStateDir() string {
	dir := filepath.Join(f.t.TempDir(), "runs", "command")
	f.check(os.MkdirAll(dir, 0o700))
	return dir
}

// withAndWithoutTraces runs a test on both kinds of result.
func withAndWithoutTraces(t *testing.T, name string, test func(t *testing.T, f *fixture)) {
	for kind, traced := range map[string]bool{"traced": true, "untraced": false} {
		t.Run(strings.TrimSpace(name+" "+kind), func(t *testing.T) {
			f := newFixture(t, "true")
			f.traced = traced
			test(t, f)
		})
	}
}

func (f *fixture) check(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// write writes a file in place, and keeps its modification time.
func (f *fixture) write(name, content string) {
	before, err := os.Stat(name)
	f.check(os.MkdirAll(filepath.Dir(name), 0o700))
	f.check(os.WriteFile(name, []byte(content), 0o700))
	if err == nil {
		f.check(os.Chtimes(name, before.ModTime(), before.ModTime()))
	}
	f.written[name] = deps.Changed | deps.Truncated
}

func (f *fixture) append(name, content string) {
	old, _ := os.ReadFile(name) // it may be new
	f.check(os.WriteFile(name, append(old, content...), 0o600))
	f.written[name] = deps.Changed | deps.Appended
}

// trace runs a task and returns what a tracer would report, or nil if the fixture is not traced.
func (f *fixture) trace(item string, task func(item string)) *deps.Trace {
	access := func(name string, use deps.Use) deps.Access {
		return deps.Access{Path: name, Use: use, Stamp: deps.Disk{}.Stamp(name, deps.Stamp{})}
	}
	t := &deps.Trace{Sets: deps.Sets{}}
	addSet := func(set []deps.Access) deps.SetID {
		deps.SortAccesses(set)
		t.Sets[deps.NewSetID(set)] = set
		return deps.NewSetID(set)
	}
	var inputs []deps.Access
	for _, name := range f.reads {
		inputs = append(inputs, access(name, deps.Opened))
	}
	t.Shared = []deps.SetID{addSet(inputs)}
	for _, dir := range f.lists {
		var names []deps.Access
		for _, name := range (deps.Disk{}).Names(dir) {
			names = append(names, deps.Access{Path: name})
		}
		t.Listings = append(t.Listings, deps.Listing{Dir: dir, Names: addSet(names)})
	}
	own := map[string]deps.Access{item: access(item, deps.Opened)}
	if clear(f.written); task != nil {
		task(item)
	}
	if !f.traced {
		return nil
	}
	for name, use := range f.written {
		own[name] = access(name, own[name].Use|use)
	}
	t.Accesses = slices.Collect(maps.Values(own))
	deps.SortAccesses(t.Accesses)
	return t
}

// waitUntil returns when the clock of the file system, which lags, has passed a time.
func (f *fixture) waitUntil(t int64) {
	for path := filepath.Join(f.state, "clock"); stamp.Stat([]string{path}, false).Changed <= t; {
		f.check(os.WriteFile(path, []byte("x"), 0o600))
	}
}

// run runs a task that prints the item's name, and returns the items that ran and the stdout. task may be nil.
func (f *fixture) run(mode Mode, task func(item string)) (ran, stdout string) {
	f.t.Helper()
	f.messages = ""
	notify := func(message string) { f.messages += message + "\n" }
	j, err := Open(f.state, Options{Mode: mode, Command: f.command, Notify: notify, Warn: notify})
	f.check(err)
	j.stdoutLimit = f.limit
	list, _ := filepath.Glob(f.glob)
	if f.lines != nil {
		list = f.lines
	}
	list, _, err = j.Amend(list)
	f.check(err)
	p, r, err := j.Start(Plan{Items: len(list), Units: len(list), Files: f.lines == nil, Name: func(i int) string { return list[i] },
		Paths: func(i int) []string { return list[i : i+1] }, Range: func(i int) (int, int) { return i, i + 1 },
		Key: func(int) string { return "" }, Commands: f.lines != nil, Traced: f.traced, KeepOutput: func(string) {},
		Named: func(i int) []string { return strings.Fields(list[i])[1:] }})
	f.check(err)
	f.waitUntil(p.run.started)
	var out bytes.Buffer
	for i, item := range list {
		f.check(p.Replay(i+1, func(_, _ int, r io.Reader) error {
			_, err := out.ReadFrom(r)
			return err
		}))
		if p.State(i) != Pending {
			continue
		}
		ran += item + " "
		trace := f.trace(item, task)
		if trace != nil {
			r.NoteTrace(trace)
		}
		r.Record(Result{Units: []int32{int32(i)}, Trace: trace, Stdout: func(w io.Writer) error {
			_, err := io.WriteString(io.MultiWriter(&out, w), item+" ")
			return err
		}})
	}
	r.Close()
	var h journal.History
	f.check(h.Load(f.state))
	defer h.Close()
	f.waitUntil(h.Runs[len(h.Runs)-1].End)
	return ran, out.String()
}

func (f *fixture) wantResume(want, message string) {
	f.t.Helper()
	if ran, _ := f.run(Resume, nil); ran != want || !strings.Contains(f.messages, message) {
		f.t.Errorf("got a run of %q and messages %q, want %q and %q", ran, f.messages, want, message)
	}
}

const both = "a.txt b.txt "

// TestSharedFile: a file that tasks append to repeats nothing, whatever happens to it.
func TestSharedFile(t *testing.T) {
	f := newFixture(t, "sh", "-c", "cat {} >>all")
	f.traced = true
	f.run(All, func(item string) { f.append("all", item) })
	f.write("c.txt", "c")
	f.wantResume("c.txt ", "")
	f.write("b.txt", "changed")
	f.wantResume("b.txt ", `"b.txt" changed`)
	f.write("all", "edited")
	f.wantResume("", "")
}

// TestChangedFile changes a file that no task has read.
func TestChangedFile(t *testing.T) {
	const (
		never = iota
		withoutTrace
		always
	)
	for _, c := range []struct {
		command, file string
		counts        int
	}{
		{"python main.py", "main.py", always},
		{"python main.py", "pkg/deep/util.py", withoutTrace},
		{"python main.py", "scripts/helper", withoutTrace},
		{"python ../tools/main.py", "../tools/main.py", always},
		{"python ../tools/main.py", "../tools/util.py", never},
		{"tool | wc", "../bin/tool", always},
		{"tool --config=conf.yaml", "conf.yaml", always},
		{"tool -fconf.yaml", "conf.yaml", always},
		{`tool "my conf.yaml"`, "my conf.yaml", always},
		{"tool <conf.yaml", "conf.yaml", always},
		{"diff a.txt", "a.txt", always},
		{"tool", "ref/genome.fa", always},
		{"cat db/*.fa", "db/a.fa", withoutTrace},
		{"grep -r . db", "db/deep/a.fa", withoutTrace},
		{"cat db/*.fa", "db/a.log", never},
		{"jq . | expr 2 * 3", "conf.yaml", never},
		{"ls out", "out/a.fa", never},
		{"tool", "conf.yaml", never},
		{"tool >>conf.yaml", "conf.yaml", never},
		{"tool | tee -a conf.yaml", "conf.yaml", never},
		{"tool", "out/made.py", never},
		{"tool", ".git/hook.py", never},
		{"tool", "venv/lib/x.py", never},
		{"tool", "node_modules/x.js", never},
	} {
		withAndWithoutTraces(t, c.command+" "+c.file, func(t *testing.T, f *fixture) {
			f.command.Args, f.command.With = []string{c.command}, []string{"ref"}
			t.Setenv("PATH", "../bin")
			for _, name := range []string{"main.py", "../tools/main.py", "venv/pyvenv.cfg"} {
				f.write(name, "")
			}
			prefix := ""
			if filepath.Ext(c.file) == "" {
				prefix = "#!/bin/sh\n"
			}
			f.write(c.file, prefix+"1")
			f.run(All, nil)
			if f.traced || !runpath.IsScript(c.file) { // without a trace, the change time of a script counts
				f.write(c.file, prefix+"1")
			}
			f.wantResume("", "2 of 2 items done")
			if f.write(c.file, prefix+"2"); c.counts == always || c.counts == withoutTrace && !f.traced {
				f.wantResume(both, `"`+strings.TrimSuffix(c.file, "/genome.fa")+`" changed`)
			}
			f.wantResume("", "")
		})
	}
}

// TestSetsAreCarriedOver: each run rewrites the journal, and must keep the sets of the tasks that it does not repeat.
func TestSetsAreCarriedOver(t *testing.T) {
	f := newFixture(t, "true")
	f.traced, f.reads, f.lists = true, []string{"conf", "optional"}, []string{"db"}
	f.write("db/a", "")
	f.write("conf", "")
	f.run(All, nil)
	for _, name := range []string{"conf", "optional", "db/b"} {
		f.write("a.txt", name)
		f.wantResume("a.txt ", "")
		f.wantResume("", "")
		f.write(name, "new")
		f.wantResume(both, name)
	}
}

func TestFilesThatChangeDuringARun(t *testing.T) {
	for name, c := range map[string]struct {
		file           string
		exists, byTask bool
		want           string
	}{
		"a script that the user edits": {"main.py", true, false, both},
		"a module that the user edits": {"util.py", true, false, both},
		"a log that the command names": {"run.log", true, true, ""},
		"a log that the run creates":   {"run.log", false, true, ""},
		"a script named like one item": {"a.js", true, false, both},
		"an output beside its item":    {"small-a.txt", false, true, ""},
		"an item named like another":   {"a_2.txt", false, false, "a_2.txt "},
		"an item that arrives":         {"ab.txt", false, false, "ab.txt "},
	} {
		withAndWithoutTraces(t, name, func(_ *testing.T, f *fixture) {
			f.command.Args, f.reads = []string{"python", "main.py", "run.log", "small-{}"}, []string{"main.py", "util.py", "a.js"}
			if c.exists {
				f.write(c.file, "old")
			}
			f.run(All, func(item string) {
				if f.write(c.file, item); !c.byTask {
					clear(f.written)
				}
			})
			f.wantResume(c.want, "")
			f.wantResume("", "")
		})
	}
	// Only a trace shows that this is no edit of the user.
	withAndWithoutTraces(t, "a script that a task creates", func(_ *testing.T, f *fixture) {
		f.run(All, func(item string) { f.write("made.py", item) })
		if !f.traced {
			f.wantResume(both, `"made.py" changed`)
		}
		f.wantResume("", "")
	})
}

func TestItemChanges(t *testing.T) {
	large := strings.Repeat("x", 1<<20)
	for name, content := range map[string]string{"small": "", "large": large} {
		withAndWithoutTraces(t, name, func(_ *testing.T, f *fixture) {
			f.run(All, func(item string) { f.write(item, content+"1") })
			f.check(os.Chmod("a.txt", 0o600))
			f.check(os.Link("b.txt", "backup"))
			f.wantResume("", "not repeating 1 item already changed")
			f.write("a.txt", content+"2")
			f.wantResume("a.txt ", "")
			f.write("a.txt", content+"3")
			f.wantResume("a.txt ", "")
		})
	}
	withAndWithoutTraces(t, "permissions", func(_ *testing.T, f *fixture) {
		f.run(All, nil)
		f.check(os.Chmod("a.txt", 0o600))
		f.wantResume("a.txt ", "")
		f.wantResume("", "")
	})
	withAndWithoutTraces(t, "directory", func(_ *testing.T, f *fixture) {
		f.glob = "d?"
		f.write("d1/sub/x.py", "1")
		f.write("d2/x", "1")
		f.run(All, nil)
		f.write("d1/sub/x.py", "2")
		f.wantResume("d1 ", "")
	})
}

// truncate cuts the journal within the last entry that has a name.
func (f *fixture) truncate(name string) {
	path := filepath.Join(f.state, journal.FileName)
	whole, err := os.ReadFile(path)
	f.check(err)
	f.check(os.WriteFile(path, whole[:bytes.LastIndex(whole, []byte(name))], 0o600))
}

// A task that has modified its item, but was killed before its entry was written, runs again. That must not be silent.
func TestTruncatedJournal(t *testing.T) {
	withAndWithoutTraces(t, "", func(t *testing.T, f *fixture) {
		f.run(All, func(item string) { f.write(item, "shrunk") })
		f.truncate("b.txt")
		f.wantResume("b.txt ", `may have modified them: "b.txt"`)
		if strings.Contains(f.messages, "corrupt") {
			t.Errorf("got %q, want no corruption", f.messages)
		}
	})
}

// A success must not count without the sets that its trace refers to.
func TestTruncatedSet(t *testing.T) {
	for _, name := range []string{"shared-input", "listed-name"} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, "true")
			f.traced, f.reads, f.lists = true, []string{"shared-input"}, []string{"db"}
			f.write("db/listed-name", "")
			f.run(All, nil)
			f.truncate(name)
			if f.wantResume(both, ""); strings.Contains(f.messages, "corrupt") {
				t.Errorf("got %q, want no corruption", f.messages)
			}
			f.wantResume("", "")
		})
	}
}

// The file of an unfinished task must not become an item after its own item was deleted, however many runs follow.
func TestProductOfADeletedItem(t *testing.T) {
	withAndWithoutTraces(t, "", func(_ *testing.T, f *fixture) {
		f.run(All, func(item string) { f.write("small-"+item, "") })
		f.truncate("b.txt")
		f.check(os.Remove("b.txt"))
		for range 3 {
			f.wantResume("", "1 of 1 item done")
		}
	})
}

func TestProductsRemainAfterOthersAreDeleted(t *testing.T) {
	withAndWithoutTraces(t, "", func(_ *testing.T, f *fixture) {
		f.run(All, func(item string) { f.write(untraced.StemOf(item)+"_2.txt", "") })
		f.check(os.Remove("b_2.txt"))
		f.wantResume("b.txt ", "1 of 2 items done")
	})
}

// No flipped bit makes a run wrong, or goes unreported.
func TestCorruption(t *testing.T) {
	withAndWithoutTraces(t, "", func(t *testing.T, f *fixture) {
		f.reads, f.lists = []string{"db/a"}, []string{"db"}
		f.write("db/a", "")
		f.run(All, nil)
		for _, name := range []string{journal.FileName, "stdout-1"} {
			whole, err := os.ReadFile(filepath.Join(f.state, name))
			f.check(err)
			for i := 0; i < len(whole); i += 7 {
				g := *f
				g.state = f.newStateDir()
				f.check(os.CopyFS(g.state, os.DirFS(f.state)))
				flipped := slices.Clone(whole)
				flipped[i] ^= 0x10
				f.check(os.WriteFile(filepath.Join(g.state, name), flipped, 0o600))
				if _, stdout := g.run(Resume, nil); stdout != both ||
					!strings.Contains(g.messages, "corrupt") && !strings.Contains(g.messages, "not kept") {
					t.Errorf("byte %d of %s: got %q and %q, want %q and a message", i, name, stdout, g.messages, both)
				}
			}
		}
	})
}

func TestStdoutLimit(t *testing.T) {
	f := newFixture(t, "true")
	f.limit = int64(len(both)) - 1
	f.run(All, nil)
	for range 2 {
		if ran, stdout := f.run(Resume, nil); ran != "b.txt " || stdout != both {
			t.Errorf("got a run of %q and stdout %q, want b.txt and %q", ran, stdout, both)
		}
	}
}

// TestFunctions: an exported function counts if the command names it, directly or through another one.
func TestFunctions(t *testing.T) {
	withAndWithoutTraces(t, "", func(t *testing.T, f *fixture) {
		f.command.Args = []string{"step"}
		t.Setenv("BASH_FUNC_step%%", "() { inner; }")
		t.Setenv("BASH_FUNC_inner%%", "() { python main.py; }")
		t.Setenv("BASH_FUNC_other%%", "() { true; }")
		f.run(All, nil)
		t.Setenv("BASH_FUNC_other%%", "() { false; }")
		f.wantResume("", "2 of 2 items done")
		t.Setenv("BASH_FUNC_inner%%", "() { python main.py -v; }")
		f.wantResume(both, "the function inner() changed")
		t.Setenv("BASH_FUNC_step%%", "() { inner; inner; }")
		f.wantResume(both, "the function step() changed")
	})
}

// TestTaskKey: a run that saw new code may die before it removes the old checkpoints. The next one must not find them.
func TestTaskKey(t *testing.T) {
	f := newFixture(t, "python", "main.py")
	key := func() string {
		j, err := Open(f.state, Options{Mode: Resume, Command: f.command, Notify: func(string) {}, Warn: func(string) {}})
		f.check(err)
		p, r, err := j.Start(Plan{Items: 1, Units: 1, Name: func(int) string { return "x" }, Paths: func(int) []string { return nil },
			Range: func(int) (int, int) { return 0, 1 }, Key: func(int) string { return "" }})
		f.check(err)
		defer r.Close()
		return p.TaskKey([]int32{0})
	}
	f.write("main.py", "old")
	old, same := key(), key()
	f.write("main.py", "newer")
	if changed, again := key(), key(); old != same || changed == old || again != changed {
		t.Errorf("got keys %s and %s, then %s and %s, want one for each version of the code", old, same, changed, again)
	}
}
