package result

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/sheaf"
)

// TestFilesAreMoved checks which files on this machine move into the directory, and that the others are copied: a person who
// edits a result must not change a file that somebody else needs.
func TestFilesAreMoved(t *testing.T) {
	changed := time.Date(2026, 5, 1, 12, 0, 0, 123, time.UTC)
	for _, c := range []struct {
		name    string
		prepare func(t *testing.T, stored, dir string, f *sheaf.File) // changes the usual case
		copied  bool
	}{
		{name: "usual"},
		{name: "program", prepare: func(_ *testing.T, _, _ string, f *sheaf.File) { f.Mode = 0o755 }},
		{name: "read-only", prepare: func(_ *testing.T, _, _ string, f *sheaf.File) { f.Mode = 0o444 }},
		{name: "over another file", prepare: func(t *testing.T, _, dir string, _ *sheaf.File) {
			put(t, filepath.Join(dir, "outputs/o/x"), "old")
		}},
		{name: "over a directory", prepare: func(t *testing.T, _, dir string, _ *sheaf.File) {
			put(t, filepath.Join(dir, "outputs/o/x/y"), "old")
		}},
		{name: "after an interrupt", prepare: func(t *testing.T, _, dir string, f *sheaf.File) {
			put(t, filepath.Join(dir, stagingDir, tempName(&output.Line{File: *f, Count: 1})), "ne")
		}},
		{name: "the task linked its input", copied: true, prepare: func(t *testing.T, stored, _ string, _ *sheaf.File) {
			if err := os.Link(stored, stored+".input"); err != nil {
				t.Fatal(err)
			}
		}},
		{name: "touched since", prepare: func(_ *testing.T, _, _ string, f *sheaf.File) {
			f.Modified = changed.Add(time.Nanosecond)
		}},
		{name: "edited within its size and time", copied: true, prepare: func(t *testing.T, stored, _ string, _ *sheaf.File) {
			put(t, stored, "bad")
			if err := os.Chtimes(stored, changed, changed); err != nil {
				t.Fatal(err)
			}
		}},
		{name: "with attributes", copied: true, prepare: func(t *testing.T, stored, _ string, _ *sheaf.File) {
			err := syscall.Setxattr(stored, "user.x", []byte("1"), 0)
			if errors.Is(err, syscall.ENOTSUP) { // old kernels have none in memory: another reason to copy
				err = os.Link(stored, stored+".input")
			}
			if err != nil {
				t.Fatal(err)
			}
		}},
		{name: "with another line end", copied: true, prepare: func(_ *testing.T, _, _ string, f *sheaf.File) {
			f.Parts[0].Newline, f.Parts[0].Size, f.Size, f.SHA256 = true, 4, 4, sum("new\n")
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir, stored := t.TempDir(), filepath.Join(t.TempDir(), "kept")
			put(t, stored, "new")
			if err := os.Chtimes(stored, changed, changed); err != nil {
				t.Fatal(err)
			}
			w := &fakeRun{}
			w.file("x", "new")
			f := &w.files[0]
			f.Modified = changed
			if c.prepare != nil {
				c.prepare(t, stored, dir, f)
			}
			if f.Parts[0].Newline {
				w.content["0/x"] = "new\n"
			}
			before, err := os.Stat(stored)
			if err != nil {
				t.Fatal(err)
			}
			src := w.source()
			src.Local = func(sheaf.File, sheaf.Part) (*os.File, error) { return os.Open(stored) }
			write(t, dir, src)
			dest := filepath.Join(dir, "outputs/o/x")
			after, err := os.Stat(dest)
			if err != nil {
				t.Fatal(err)
			}
			if copied := !os.SameFile(before, after); copied != c.copied || copied != (w.fetched.Load() > 0) {
				t.Errorf("got copied = %v with %d fetches, want fetches only for a copy", copied, w.fetched.Load())
			}
			if data, err := os.ReadFile(dest); err != nil || sum(string(data)) != f.SHA256 {
				t.Errorf("got %q (%v), want the listed content", data, err)
			}
			if after.Mode() != os.FileMode(f.Mode) || !after.ModTime().Equal(f.Modified) {
				t.Errorf("got mode %v and time %v, want the listed ones", after.Mode(), after.ModTime())
			}
		})
	}
}
