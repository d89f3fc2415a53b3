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
		prepare func(t *testing.T, kept, folder string, f *sheaf.File) // changes the usual case
		copied  bool
	}{
		{name: "usual"},
		{name: "program", prepare: func(_ *testing.T, _, _ string, f *sheaf.File) { f.Mode = 0o755 }},
		{name: "read-only", prepare: func(_ *testing.T, _, _ string, f *sheaf.File) { f.Mode = 0o444 }},
		{name: "over another file", prepare: func(t *testing.T, _, folder string, _ *sheaf.File) {
			put(t, filepath.Join(folder, "outputs/o/x"), "old")
		}},
		{name: "over a directory", prepare: func(t *testing.T, _, folder string, _ *sheaf.File) {
			put(t, filepath.Join(folder, "outputs/o/x/y"), "old")
		}},
		{name: "after an interrupt", prepare: func(t *testing.T, _, folder string, f *sheaf.File) {
			put(t, filepath.Join(folder, stagingDir, tempName(&output.Line{File: *f, Count: 1})), "ne")
		}},
		{name: "the task linked its input", copied: true, prepare: func(t *testing.T, kept, _ string, _ *sheaf.File) {
			if err := os.Link(kept, kept+".input"); err != nil {
				t.Fatal(err)
			}
		}},
		{name: "changed since", copied: true, prepare: func(_ *testing.T, _, _ string, f *sheaf.File) {
			f.Modified = changed.Add(time.Nanosecond)
		}},
		{name: "with attributes", copied: true, prepare: func(t *testing.T, kept, _ string, _ *sheaf.File) {
			err := syscall.Setxattr(kept, "user.x", []byte("1"), 0)
			if errors.Is(err, syscall.ENOTSUP) { // old kernels have none in memory: another reason to copy
				err = os.Link(kept, kept+".input")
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
			folder, kept := t.TempDir(), filepath.Join(t.TempDir(), "kept")
			put(t, kept, "new")
			if err := os.Chtimes(kept, changed, changed); err != nil {
				t.Fatal(err)
			}
			w := &world{}
			w.file("x", "new")
			f := &w.files[0]
			f.Modified = changed
			if c.prepare != nil {
				c.prepare(t, kept, folder, f)
			}
			if f.Parts[0].Newline {
				w.content["0/x"] = "new\n"
			}
			before, err := os.Stat(kept)
			if err != nil {
				t.Fatal(err)
			}
			src := w.source()
			src.Local = func(sheaf.File, sheaf.Part) (*os.File, error) { return os.Open(kept) }
			write(t, folder, src)
			at := filepath.Join(folder, "outputs/o/x")
			after, err := os.Stat(at)
			if err != nil {
				t.Fatal(err)
			}
			if copied := !os.SameFile(before, after); copied != c.copied || copied != (w.fetched.Load() > 0) {
				t.Errorf("copied is %v, with %d fetches", copied, w.fetched.Load())
			}
			if linkTarget, err := os.ReadFile(at); err != nil || sum(string(linkTarget)) != f.SHA256 {
				t.Errorf("the file has %q: %v", linkTarget, err)
			}
			if after.Mode() != os.FileMode(f.Mode) || !after.ModTime().Equal(f.Modified) {
				t.Errorf("mode %v, changed at %v", after.Mode(), after.ModTime())
			}
		})
	}
}
