package source

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// TestStampCache: a listing takes the stamp of an unchanged file from the cache. It reads the file again after any write, and the
// hard links of staging leave the stamp as it is.
func TestStampCache(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	name := filepath.Join(dir, "a")
	write := func(content string) {
		must(os.WriteFile(name, []byte(content), 0o644))
		must(os.Chtimes(name, time.Unix(1, 0), time.Unix(1, 0)))
	}
	write("one")
	s, err := OpenLocal(dir)
	must(err)
	defer s.Close()
	list := func() (stamp uint64, read bool) {
		must(s.List(t.Context(), Scope{Stamp: func(string) bool { read = true; return true }}, func(entries []sheaf.Entry) error {
			stamp = entries[0].Stamp
			return nil
		}))
		return stamp, read
	}
	changeTime := func() time.Time {
		info, err := os.Stat(name)
		must(err)
		return time.Unix(0, newInodeState(info).ctime)
	}
	cacheAt := func(age time.Duration) {
		f, err := os.Open(name)
		must(err)
		defer f.Close()
		_, err = Config{}.stampFile(t.Context(), f, make([]byte, sampleBytes), changeTime().Add(age))
		must(err)
	}
	cacheAt(changeTimeTick / 2)
	first, read := list()
	if !read {
		t.Error("got the stamp of a file that was just written from the cache, want it read")
	}
	cacheAt(2 * changeTimeTick)
	if got, read := list(); got != first || read {
		t.Errorf("unchanged: got %x, read %v, want %x from the cache", got, read, first)
	}
	for before := changeTime(); changeTime().Equal(before); {
		must(os.Link(name, filepath.Join(t.TempDir(), "staged")))
	}
	if got, _ := list(); got != first {
		t.Errorf("after a hard link: got %x, want %x", got, first)
	}
	cacheAt(2 * changeTimeTick)
	for before := changeTime(); changeTime().Equal(before); {
		write("two")
	}
	if got, _ := list(); got == first {
		t.Errorf("after a write that keeps size and time: got %x, want another stamp", got)
	}
}

// TestStampOfLargeFile: an edit in place between the samples went unnoticed if it kept the size and the modification time.
func TestStampOfLargeFile(t *testing.T) {
	dir := t.TempDir()
	f, err := os.Create(filepath.Join(dir, "large"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := f.Truncate(2 * maxHashedBytes); err != nil {
		t.Fatal(err)
	}
	// changes reports whether the stamp changes. It repeats change until the change time has moved.
	changes := func(c Config, change func() error) bool {
		state := func() (uint64, int64) {
			stamp, err := c.StampFile(t.Context(), f)
			info, statErr := f.Stat()
			if err := errors.Join(err, statErr); err != nil {
				t.Fatal(err)
			}
			return stamp, newInodeState(info).ctime
		}
		before, ctime := state()
		for {
			if err := change(); err != nil {
				t.Fatal(err)
			}
			if after, now := state(); now != ctime {
				return after != before
			}
		}
	}
	var edits byte
	edit := func() error {
		edits++
		_, err := f.WriteAt([]byte{edits}, maxHashedBytes/2)
		return errors.Join(err, os.Chtimes(f.Name(), time.Unix(1, 0), time.Unix(1, 0)))
	}
	for _, staging := range []string{dir, "/proc"} {
		if !changes(Config{StagingDir: staging}, edit) {
			t.Errorf("staging in %s: got the same stamp after an edit, want another", staging)
		}
	}
	if changes(Config{StagingDir: dir}, func() error { return os.Link(f.Name(), filepath.Join(t.TempDir(), "staged")) }) {
		t.Error("got another stamp after a hard link, want the same")
	}
}
