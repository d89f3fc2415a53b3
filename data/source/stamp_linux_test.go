package source

import (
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
		return time.Unix(0, inodeStateOf(info).ctime)
	}
	cacheAt := func(age time.Duration) {
		f, err := os.Open(name)
		must(err)
		defer f.Close()
		_, err = stampFile(f, make([]byte, sampleBytes), changeTime().Add(age))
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
	for was := changeTime(); changeTime().Equal(was); {
		must(os.Link(name, filepath.Join(t.TempDir(), "staged")))
	}
	if got, _ := list(); got != first {
		t.Errorf("after a hard link: got %x, want %x", got, first)
	}
	cacheAt(2 * changeTimeTick)
	for was := changeTime(); changeTime().Equal(was); {
		write("two")
	}
	if got, _ := list(); got == first {
		t.Errorf("after a write that keeps size and time: got %x, want another stamp", got)
	}
}
