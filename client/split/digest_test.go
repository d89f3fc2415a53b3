package split

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// TestDigestFollowsTheSplit: only files that the split uses change the digest of an input, so that others start nothing.
func TestDigestFollowsTheSplit(t *testing.T) {
	dir := t.TempDir()
	write := func(name, content string) {
		t.Helper()
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(content), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	inputs := []sheaf.Input{{Name: "photos", Source: "file://" + dir + "/photos", Mount: "/photos"},
		{Name: "model", Source: "file://" + dir + "/model", Mount: "/model"}}
	cross := &sheaf.Combine{Kind: "cross", Of: []sheaf.Combine{{Kind: "over", Over: &sheaf.Over{Input: "photos", Glob: "/*.jpg"}},
		{Kind: "over", Over: &sheaf.Over{Input: "model", Glob: "/*.bin"}}}}
	for name, tc := range map[string]struct {
		split *sheaf.Split
		every bool // each file of photos counts
	}{
		"base path":    {&sheaf.Split{BasePath: "/photos", Glob: "/*.jpg", BatchSize: 1}, false},
		"root":         {&sheaf.Split{Glob: "/photos/*.jpg", MaxBytes: 1 << 20}, false},
		"records":      {&sheaf.Split{BasePath: "/photos", Glob: "/*.jpg", Records: sheaf.RecordsLines, MaxBytes: 2}, false},
		"combination":  {&sheaf.Split{Combine: cross}, false},
		"beside":       {&sheaf.Split{BasePath: "/model", Glob: "/*.bin"}, true},
		"sweep":        {&sheaf.Split{Sweep: []sheaf.Parameter{{Name: "a", Values: []string{"1"}}}}, true},
		"broadcast":    {&sheaf.Split{Glob: "/*.bin", BatchSize: 1}, true},
		"no split":     {nil, true},
		"nothing fits": {&sheaf.Split{BasePath: "/photos", Glob: "/*.png"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			if err := os.RemoveAll(filepath.Join(dir, "photos")); err != nil {
				t.Fatal(err)
			}
			write("photos/a.jpg", "one")
			write("model/m.bin", "model")
			inputs[0].Broadcast = name == "broadcast"
			job := &sheaf.Job{Inputs: inputs, Split: tc.split}
			poll := func() ([]byte, int64) {
				t.Helper()
				digest, matched, err := Digest(t.Context(), job, "photos", source.Config{Files: []source.Root{{Path: dir}}})
				if err != nil {
					t.Fatal(err)
				}
				return digest, matched
			}
			before, _ := poll()
			write("model/m.bin", "another model")
			if after, _ := poll(); !bytes.Equal(before, after) {
				t.Error("got another digest after another input changed, want the same")
			}
			write("photos/notes.txt", "not a photo")
			after, matched := poll()
			if changed := !bytes.Equal(before, after); changed != tc.every {
				t.Errorf("a file that the glob leaves out: changed is %v, want %v", changed, tc.every)
			}
			if name == "nothing fits" {
				if matched != 0 {
					t.Errorf("got %d matches, want 0", matched)
				}
				return
			}
			write("photos/a.jpg", "another")
			if last, matched := poll(); bytes.Equal(after, last) || matched != 1 {
				t.Errorf("after a photo changed: got %d matches, want 1 and another digest", matched)
			}
		})
	}
}
