package sandbox

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/stage"
	"github.com/sheaf-run/agent/sheaf"
)

// TestWritesToCopiedInputs guards against files that a task wrote next to its input, and that vanished silently.
func TestWritesToCopiedInputs(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/a.txt", []byte("text"), 0o644); err != nil {
		t.Fatal(err)
	}
	src, err := source.OpenLocal(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer src.Close()
	for _, written := range []string{"", "a.out", "a.txt", "index/a"} {
		root, err := OpenRoot(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		s, err := root.Create(t.Context(), Request{
			Run: "r", Whole: true, Stager: &stage.Stager{}, Inputs: []stage.Input{{Name: "in", Mount: "/in", Source: src}},
			Shard: shard.Whole([]sheaf.Input{{Name: "in", Mount: "/in"}}),
		})
		if file := written; err == nil && file != "" {
			file = filepath.Join(s.Mounts[0].Source, file)
			if err = os.MkdirAll(filepath.Dir(file), 0o755); err == nil {
				err = os.WriteFile(file, []byte("result"), 0o644)
			}
		}
		if err != nil {
			t.Fatal(err)
		}
		if got, want := s.WroteToInputs(), written != ""; got != want {
			t.Errorf("after writing %q: got %t, want %t", written, got, want)
		}
	}
}
