package result

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"github.com/sheaf-run/agent/internal/inode"
	"github.com/sheaf-run/agent/sheaf"
)

// variant describes a run. Runs that differ in few fields share most of their files.
type variant struct {
	id               int
	a, e, log        string // the content of two files, if they exist, and the stdout of partition 1
	joined           string // the second part of a file
	mode             uint32 // of a
	seconds          int64  // the time of a
	partitions       int
	incomplete, flat bool
}

var baseVariant = variant{a: "a", e: "e", log: "log", joined: "2", mode: 0o644, seconds: 1000, partitions: 2}

func (v variant) next(t *rapid.T) variant {
	v.id++
	v.incomplete = rapid.IntRange(0, 5).Draw(t, "incomplete") == 5
	for range rapid.IntRange(0, 2).Draw(t, "changes") {
		text := rapid.SampledFrom([]string{"x", "y", ""}).Draw(t, "text")
		switch rapid.SampledFrom([]string{"a", "e", "log", "joined", "mode", "time", "partitions", "flat"}).Draw(t, "change") {
		case "a":
			v.a = text
		case "e":
			v.e = text
		case "log":
			v.log = text
		case "joined":
			v.joined = text
		case "mode":
			v.mode = rapid.SampledFrom([]uint32{0o644, 0o755, 0o600}).Draw(t, "mode")
		case "time":
			v.seconds++
		case "partitions":
			v.partitions = rapid.IntRange(1, 3).Draw(t, "partitions")
		case "flat":
			v.flat = !v.flat
		}
	}
	return v
}

func (v variant) source(memos string) (Source, *fakeRun) {
	r := &fakeRun{}
	if v.a != "" {
		r.file("a", v.a)
		r.files[0].Mode, r.files[0].Modified = v.mode, time.Unix(v.seconds, 0)
	}
	if v.e != "" {
		r.file("d/e", v.e)
	}
	r.file("d/f", "constant")
	r.file("joined", "1", v.joined)
	for i, log := range []string{"zero", v.log, ""}[:v.partitions] {
		r.parts = append(r.parts, Partition{Index: i, Attempt: 1, Stdout: strings.NewReader(log)})
	}
	src := r.source()
	src.Run, src.Incomplete, src.Memos = sheaf.RunID(fmt.Sprint("run-", v.id)), v.incomplete, memos
	if v.flat {
		src.Flat = func(string) bool { return false }
	}
	return src, r
}

// twins are two directories with the same history. Only the first has a memo.
type twins struct {
	t     rapid.TB
	base  string
	edits int
}

func (w *twins) dirs() [2]string {
	return [2]string{w.base + "/with/result", w.base + "/without/result"}
}

// describe lists the entries of a directory. With mergesKept it ignores which directory has kept a file, since each writer starts its own.
func (w *twins) describe(dir string, mergesKept bool) (list []string) {
	contents := snapshot(w.t, dir)
	err := filepath.Walk(dir, func(p string, info fs.FileInfo, err error) error {
		if err != nil || p == dir {
			return err
		}
		name := p[len(dir)+1:]
		text := fmt.Sprintf("%s %v %q", name, info.Mode(), contents[name])
		if info.ModTime().Year() == 1970 {
			text += fmt.Sprint(" ", info.ModTime().Unix())
		}
		if !mergesKept || !keptDir.MatchString(name) {
			list = append(list, text)
		} else if !info.IsDir() && !keptNote.MatchString(name) {
			list = append(list, keptDir.ReplaceAllString(text, "kept"))
		}
		return nil
	})
	if err != nil {
		w.t.Fatal(err)
	}
	slices.Sort(list)
	return list
}

// write writes a run to both, and compares them.
func (w *twins) write(v variant, mergesKept bool) {
	w.t.Helper()
	var lists [2][]string
	for i, memos := range []string{w.base + "/memos", ""} {
		src, _ := v.source(memos)
		if _, err := Write(context.Background(), w.dirs()[i], src); err != nil {
			w.t.Fatalf("%+v with the memos %q: %v", v, memos, err)
		}
		lists[i] = w.describe(w.dirs()[i], mergesKept)
	}
	only := func(i int) []string {
		return slices.DeleteFunc(slices.Clone(lists[i]), func(s string) bool { return slices.Contains(lists[1-i], s) })
	}
	if !slices.Equal(lists[0], lists[1]) {
		w.t.Fatalf("%+v: got %q only with a memo, and %q only without", v, only(0), only(1))
	}
}

// interrupt stops the first after some steps, and reports whether it had more. The second has other steps. It gets the whole result if the
// first has committed to that, and only stages it otherwise.
func (w *twins) interrupt(v variant, steps int) bool {
	write := func(dir, memos string, steps int) bool {
		var left atomic.Int64
		left.Store(int64(steps))
		src, _ := v.source(memos)
		_, err := writeWithRules(context.Background(), dir, src, nil, func() error {
			if left.Add(-1) < 0 {
				return syscall.ENOSPC
			}
			return nil
		})
		if err != nil && !errors.Is(err, syscall.ENOSPC) {
			w.t.Fatal(err)
		}
		return err != nil
	}
	hasMore := write(w.dirs()[0], w.base+"/memos", steps)
	all := snapshot(w.t, w.dirs()[0])
	if strings.Contains(all[readyList]+all[installingList]+all[listName], fmt.Sprintf(`"run-%d"`, v.id)) {
		steps = 1000
	}
	write(w.dirs()[1], "", steps)
	return hasMore
}

// userEdits change a file. Some do not apply to every directory, and then fail in both.
var userEdits = map[string]func(file, spare string, n int){
	"overwrite": func(file, _ string, n int) { overwrite(file, file, n) },
	"replace":   func(file, spare string, n int) { overwrite(file, spare, n); os.Rename(spare, file) },
	"chmod":     func(file, _ string, _ int) { os.Chmod(file, 0o700) },
	"delete":    func(file, _ string, _ int) { os.Remove(file) },
	"touch":     func(file, _ string, _ int) { os.Chtimes(file, time.Time{}, time.Unix(5, 0)) },
	"foreign":   func(file, _ string, _ int) { os.WriteFile(filepath.Dir(file)+"/mine", []byte("mine"), 0o644) },
	"create": func(file, _ string, _ int) {
		if _, err := os.Lstat(file); err != nil && filepath.Base(file) != listName {
			os.WriteFile(file, []byte("mine"), 0o644)
		}
	},
	"copy directory": func(file, spare string, n int) {
		if dir := filepath.Dir(file); isNested(file) && os.Rename(dir, spare) == nil {
			os.CopyFS(dir, os.DirFS(spare))
			overwrite(file, file, n)
		}
	},
	"link directory": func(file, spare string, _ int) {
		if dir := filepath.Dir(file); isNested(file) && os.Rename(dir, spare) == nil {
			target, _ := filepath.Rel(filepath.Dir(dir), spare)
			os.Symlink(target, dir)
		}
	},
	"swap directories": func(file, _ string, _ int) {
		if dir := filepath.Dir(file); isNested(file) {
			unix.Renameat2(unix.AT_FDCWD, dir, unix.AT_FDCWD, filepath.Dir(dir)+"/0", unix.RENAME_EXCHANGE)
		}
	},
}

func isNested(file string) bool {
	return strings.Contains(file, "/outputs/") || strings.Contains(file, "/partitions/")
}

// overwrite writes other content with the size and the time of a file.
func overwrite(file, to string, n int) {
	if info, err := os.Stat(file); err == nil && filepath.Base(file) != listName {
		os.WriteFile(to, []byte(strings.Repeat(string(rune('A'+n%26)), int(info.Size()))), 0o644)
		os.Chtimes(to, time.Time{}, info.ModTime())
	}
}

func (w *twins) edit(kind, name string) {
	w.edits++
	for _, dir := range w.dirs() {
		os.MkdirAll(dir+".spare", 0o755)
		userEdits[kind](filepath.Join(dir, name), fmt.Sprint(dir, ".spare/", w.edits), w.edits)
	}
}

func TestMemoChangesNoResult(t *testing.T) {
	base, n := t.TempDir(), 0
	names := []string{"outputs/o/a", "outputs/o/d/e", "outputs/o/d/f", "outputs/o/joined", "partitions/0/stdout", "partitions/1/stdout",
		"partitions/1/exit_code", "partitions/2/stderr", "stdout", listName}
	rapid.Check(t, func(t *rapid.T) {
		n++
		w, v, wasInterrupted := &twins{t: t, base: fmt.Sprint(base, "/", n)}, baseVariant, false
		defer os.RemoveAll(w.base)
		w.write(v, false)
		for range rapid.IntRange(1, 5).Draw(t, "runs") {
			for range rapid.IntRange(0, 2).Draw(t, "edits") {
				w.edit(rapid.SampledFrom(slices.Sorted(maps.Keys(userEdits))).Draw(t, "edit"), rapid.SampledFrom(names).Draw(t, "name"))
			}
			switch rapid.SampledFrom([]string{"next", "next", "again", "interrupt"}).Draw(t, "action") {
			case "interrupt":
				v, wasInterrupted = v.next(t), true
				w.interrupt(v, rapid.IntRange(0, 30).Draw(t, "steps"))
				if rapid.Bool().Draw(t, "another run follows") {
					v = v.next(t)
				}
			case "next":
				v = v.next(t)
			}
			w.write(v, wasInterrupted)
		}
	})
}

// TestMemoAtEachStepOfCommit: the user edits a file that was meant to stay, before another writer finishes the commit.
func TestMemoAtEachStepOfCommit(t *testing.T) {
	next := baseVariant
	next.id, next.a, next.e, next.log = 1, "new", "", "new"
	for steps, hasMore := 0, true; hasMore; steps++ {
		w := &twins{t: t, base: t.TempDir()}
		w.write(baseVariant, false)
		hasMore = w.interrupt(next, steps)
		w.edit("overwrite", "outputs/o/d/f")
		w.write(next, true)
		all := snapshot(t, w.dirs()[0])
		for name, content := range all {
			all[keptDir.ReplaceAllString(name, "kept")] = content
		}
		if got, kept := all["outputs/o/d/f"], all["kept/outputs/o/d/f"]; got != "constant" || kept != "BBBBBBBB" {
			t.Fatalf("after %d steps: got %q and the kept file %q, want the output and the edit", steps, got, kept)
		}
	}
}

func TestMemoLeavesUnchangedFilesAlone(t *testing.T) {
	dir, memos, v := t.TempDir(), t.TempDir(), baseVariant
	src, _ := v.source(memos)
	write(t, dir, src)
	watch, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(watch)
	states := map[string]inode.State{}
	for name := range snapshot(t, dir) {
		if file := filepath.Join(dir, name); isNested(file) {
			info, err := os.Lstat(file)
			if _, watchErr := unix.InotifyAddWatch(watch, file, unix.IN_OPEN); err != nil || watchErr != nil {
				t.Fatal(err, watchErr)
			}
			states[name] = inode.Of(info)
		}
	}
	for v.id = 1; v.id <= 2; v.id++ { // the second needs the memo of a Write that has kept its files
		src, run := v.source(memos)
		if s := write(t, dir, src); !reflect.DeepEqual(s, Summary{Files: 4, Bytes: 12, Kept: 4}) || run.fetched.Load() != 0 {
			t.Errorf("got %+v and %d requests, want 4 kept files and none", s, run.fetched.Load())
		}
		if n, _ := unix.Read(watch, make([]byte, 4096)); n > 0 {
			t.Errorf("got %d opened or removed files, want none", n/unix.SizeofInotifyEvent)
		}
		for name, want := range states {
			if info, err := os.Lstat(filepath.Join(dir, name)); err != nil || inode.Of(info) != want {
				t.Errorf("%s: got %v or another inode or change time, want the same", name, err)
			}
		}
	}
	if len(states) != 10 {
		t.Errorf("got %d files, want 4 outputs and 3 for each partition", len(states))
	}
}
