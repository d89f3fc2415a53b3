package journal

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// fixture is a working directory and the state of one command in it.
type fixture struct {
	t        *testing.T
	state    string
	code     Code
	glob     string
	limit    int64
	messages string
	lines    []string // a list of commands, instead of the glob
}

func newFixture(t *testing.T, command ...string) *fixture {
	t.Chdir(t.TempDir())
	f := &fixture{t: t, state: t.TempDir(), code: Code{Command: command, OutDir: "out"}, glob: "*.txt", limit: maxStdoutBytes}
	f.write("a.txt", "a")
	f.write("b.txt", "b")
	return f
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
}

// waitUntil returns when the clock of the file system, which lags, has passed a time.
func (f *fixture) waitUntil(t int64) {
	for path := filepath.Join(f.state, "clock"); statFiles([]string{path}, false).changed <= t; {
		f.check(os.WriteFile(path, []byte("x"), 0o600))
	}
}

// run runs a task that prints the item's name, and returns the items that ran and the stdout. task may be nil.
func (f *fixture) run(mode Mode, task func(item string)) (ran, stdout string) {
	f.t.Helper()
	f.messages = ""
	notify := func(message string) { f.messages += message + "\n" }
	j, err := Open(f.state, Options{Mode: mode, Code: f.code, Notify: notify, Warn: notify, KeepOutput: func(string) {}})
	f.check(err)
	j.stdout.limit = f.limit
	list, _ := filepath.Glob(f.glob)
	if f.lines != nil {
		list = f.lines
	}
	list, _, err = j.Amend(list)
	f.check(err)
	f.check(j.Start(Plan{Items: len(list), Units: len(list), Files: f.lines == nil, Name: func(i int) string { return list[i] },
		Paths: func(i int) []string { return list[i : i+1] }, Range: func(i int) (int, int) { return i, i + 1 },
		Key: func(int) string { return "" }, Commands: f.lines != nil,
		Named: func(i int) []string { return strings.Fields(list[i])[1:] }}))
	f.waitUntil(j.started)
	var out bytes.Buffer
	for i, item := range list {
		f.check(j.Replay(i+1, func(_, _ int, r io.Reader) error {
			_, err := out.ReadFrom(r)
			return err
		}))
		if j.State(i) != Pending {
			continue
		}
		if ran += item + " "; task != nil {
			task(item)
		}
		j.Record([]int32{int32(i)}, nil, func(w io.Writer) error {
			_, err := io.WriteString(io.MultiWriter(&out, w), item+" ")
			return err
		})
	}
	j.Close()
	var h history
	f.check(h.load(filepath.Join(f.state, journalFile)))
	defer h.close()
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

// TestAppendedTwice: a changed item appends a second time, which gets a note. A new item gets none.
func TestAppendedTwice(t *testing.T) {
	f := newFixture(t, "sh", "-c", "cat {} >>all")
	f.run(All, func(item string) { f.write("all", item) })
	f.write("c.txt", "c")
	if f.wantResume("c.txt ", ""); strings.Contains(f.messages, "append") {
		t.Errorf("got %q, want no note for a new item", f.messages)
	}
	f.write("b.txt", "changed")
	f.wantResume("b.txt ", `to be sure: "all"`)
}

func TestCode(t *testing.T) {
	const script = "#!/bin/sh\n"
	for _, c := range []struct {
		command, file string
		counts        bool
	}{
		{"python main.py", "main.py", true},
		{"python main.py", "pkg/deep/util.py", true},
		{"python main.py", "scripts/helper", true},
		{"python ../tools/main.py", "../tools/util.py", true},
		{"tool | wc", "../bin/tool", true},
		{"tool --config=conf.yaml", "conf.yaml", true},
		{"tool -fconf.yaml", "conf.yaml", true},
		{`tool "my conf.yaml"`, "my conf.yaml", true},
		{"tool <conf.yaml", "conf.yaml", true},
		{"diff a.txt", "a.txt", true},
		{"tool", "ref/genome.fa", true},
		{"cat db/*.fa", "db/a.fa", true},
		{"grep -r . db", "db/deep/a.fa", true},
		{"cat db/*.fa", "db/a.log", false},
		{"jq . | expr 2 * 3", "conf.yaml", false},
		{"ls out", "out/a.fa", false},
		{"tool", "conf.yaml", false},
		{"tool >>conf.yaml", "conf.yaml", false},
		{"tool | tee -a conf.yaml", "conf.yaml", false},
		{"tool", "out/made.py", false},
		{"tool", ".git/hook.py", false},
		{"tool", "venv/lib/x.py", false},
		{"tool", "node_modules/x.js", false},
	} {
		t.Run(c.command+" "+c.file, func(t *testing.T) {
			f := newFixture(t, c.command)
			f.code.With = []string{"ref"}
			t.Setenv("PATH", "../bin")
			for _, name := range []string{"main.py", "../tools/main.py", "venv/pyvenv.cfg"} {
				f.write(name, "")
			}
			prefix := ""
			if filepath.Ext(c.file) == "" {
				prefix = script
			}
			f.write(c.file, prefix+"1")
			f.run(All, nil)
			f.write(c.file, prefix+"1")
			f.wantResume("", "2 of 2 items done")
			if f.write(c.file, prefix+"2"); c.counts {
				f.wantResume(both, `"`+strings.TrimSuffix(c.file, "/genome.fa")+`" was modified`)
			}
			f.wantResume("", "")
		})
	}
}

func TestFilesThatChangeDuringARun(t *testing.T) {
	for name, c := range map[string]struct {
		file          string
		exists        bool
		want, message string
	}{
		"a script that the user edits": {"main.py", true, both, "main.py"},
		"a module that the user edits": {"util.py", true, both, "util.py"},
		"a log that the command names": {"run.log", true, "", `ignoring changes to 1 file`},
		"a log that the run creates":   {"run.log", false, "", ""},
		"a script that a task creates": {"made.py", false, "", ""},
		"a script named like one item": {"a.js", true, both, "a.js"},
		"an output beside its item":    {"small-a.txt", false, "", `skipping 1 file that tasks`},
		"an item named like another":   {"a_2.txt", false, "a_2.txt ", "appeared during"},
		"an item that arrives":         {"ab.txt", false, "ab.txt ", "appeared during"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, "python", "main.py", "run.log", "small-{}")
			if c.exists {
				f.write(c.file, "old")
			}
			f.run(All, func(item string) { f.write(c.file, item) })
			f.wantResume(c.want, c.message)
			f.wantResume("", "")
		})
	}
}

func TestItemChanges(t *testing.T) {
	large := strings.Repeat("x", maxHashedBytes)
	for name, content := range map[string]string{"small": "", "large": large} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, "true")
			f.run(All, func(item string) { f.write(item, content+"1") })
			f.check(os.Chmod("a.txt", 0o600))
			f.check(os.Link("b.txt", "backup"))
			f.wantResume("", "not repeating 1 item that")
			f.write("a.txt", content+"2")
			f.wantResume("a.txt ", "")
			f.write("a.txt", content+"3")
			f.wantResume("a.txt ", "")
		})
	}
	t.Run("permissions", func(t *testing.T) {
		f := newFixture(t, "true")
		f.run(All, nil)
		f.check(os.Chmod("a.txt", 0o600))
		f.wantResume("a.txt ", "")
		f.wantResume("", "")
	})
	t.Run("directory", func(t *testing.T) {
		f := newFixture(t, "true")
		f.glob = "d?"
		f.write("d1/sub/x.py", "1")
		f.write("d2/x", "1")
		f.run(All, nil)
		f.write("d1/sub/x.py", "2")
		f.wantResume("d1 ", "")
	})
}

// A task that has modified its item, but was killed before its entry was written, runs again. That must not be silent.
func TestTruncatedJournal(t *testing.T) {
	f := newFixture(t, "true")
	f.run(All, func(item string) { f.write(item, "shrunk") })
	path := filepath.Join(f.state, journalFile)
	whole, err := os.ReadFile(path)
	f.check(err)
	last := bytes.LastIndex(whole, []byte("b.txt"))
	f.check(os.WriteFile(path, whole[:last], 0o600))
	f.wantResume("b.txt ", `may have modified them: "b.txt"`)
	if strings.Contains(f.messages, "corrupt") {
		t.Errorf("got %q, want no corruption", f.messages)
	}
}

// The file of an unfinished task must not become an item after its own item was deleted, however many runs follow.
func TestProductOfADeletedItem(t *testing.T) {
	f := newFixture(t, "true")
	f.run(All, func(item string) { f.write("small-"+item, "") })
	path := filepath.Join(f.state, journalFile)
	whole, err := os.ReadFile(path)
	f.check(err)
	f.check(os.WriteFile(path, whole[:bytes.LastIndex(whole, []byte("b.txt"))], 0o600))
	f.check(os.Remove("b.txt"))
	for range 3 {
		f.wantResume("", "skipping 2 files")
	}
}

func TestProductsRemainAfterOthersAreDeleted(t *testing.T) {
	f := newFixture(t, "true")
	f.run(All, func(item string) { f.write(stemOf(item)+"_2.txt", "") })
	f.check(os.Remove("b_2.txt"))
	f.wantResume("b.txt ", "skipping 1 file")
}

// No flipped bit makes a run wrong, or goes unreported.
func TestCorruption(t *testing.T) {
	f := newFixture(t)
	f.run(All, nil)
	for _, name := range []string{journalFile, stdoutPrefix + "1"} {
		whole, err := os.ReadFile(filepath.Join(f.state, name))
		f.check(err)
		for i := 0; i < len(whole); i += 7 {
			g := *f
			g.state = t.TempDir()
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

func FuzzDecodeEntry(f *testing.F) {
	for _, e := range []entry{&header{Runs: []period{{1, 2}}}, &names{"a"}, &codeFile{Path: "a"}, new(endTime),
		&success{Outputs: []string{"a"}, Members: []member{{Name: "b"}}}} {
		f.Add(appendEntry(nil, e)[frameBytes:])
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		if len(body) == 0 || decodeEntry(body) == nil {
			return
		}
		want := appendEntry(nil, decodeEntry(body))
		if got := appendEntry(nil, decodeEntry(want[frameBytes:])); !bytes.Equal(got, want) {
			t.Errorf("got %x, want %x", got, want)
		}
	})
}

// TestCodeInTheEnvironment: a script reaches code through a variable or an exported function that the command does not name.
func TestCodeInTheEnvironment(t *testing.T) {
	f := newFixture(t, "bash", "run.sh")
	lib, unused := t.TempDir(), t.TempDir()
	t.Setenv("MY_LIB", lib)
	t.Setenv("MY_LI", unused)
	t.Setenv("BASH_FUNC_step%%", "() { python main.py; }")
	t.Setenv("BASH_FUNC_other%%", "() { true; }")
	f.write("run.sh", "step")
	f.write("util.py", "sys.path.append(os.environ['MY_LIB'])")
	f.write(lib+"/deep/model.py", "1")
	f.write(unused+"/model.py", "1")
	f.run(All, nil)
	f.write(unused+"/model.py", "2")
	t.Setenv("BASH_FUNC_other%%", "() { false; }")
	f.wantResume("", "2 of 2 items done")
	f.write(lib+"/deep/model.py", "2")
	f.wantResume(both, `model.py" was modified`)
	t.Setenv("BASH_FUNC_step%%", "() { python main.py -v; }")
	f.wantResume(both, "the function step() is different")
}

// TestTaskKey: a run that saw new code may die before it removes the old checkpoints. The next one must not find them.
func TestTaskKey(t *testing.T) {
	f := newFixture(t, "python", "main.py")
	key := func() string {
		j, err := Open(f.state, Options{Mode: Resume, Code: f.code, Notify: func(string) {}, Warn: func(string) {}})
		f.check(err)
		defer j.Close()
		f.check(j.Start(Plan{Items: 1, Units: 1, Name: func(int) string { return "x" }, Paths: func(int) []string { return nil },
			Range: func(int) (int, int) { return 0, 1 }, Key: func(int) string { return "" }}))
		return j.TaskKey([]int32{0})
	}
	f.write("main.py", "old")
	old, same := key(), key()
	f.write("main.py", "newer")
	if changed, again := key(), key(); old != same || changed == old || again != changed {
		t.Errorf("got keys %s and %s, then %s and %s, want one for each version of the code", old, same, changed, again)
	}
}
