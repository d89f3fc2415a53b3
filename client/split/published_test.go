package split

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// TestOwnResultsAreNotInput guards against a job that published into its input, started itself, and read its results as data.
func TestOwnResultsAreNotInput(t *testing.T) {
	for name, c := range map[string]struct {
		split    *sheaf.Split
		to, runs string // publish.to, and the directory of an earlier run's, relative to the input
		atoms    int64  // with the result of another job
	}{
		"files":         {&sheaf.Split{Glob: "/**/*.csv", BatchSize: 1}, "file://DIR/results", "results", 3},
		"records":       {&sheaf.Split{Glob: "/**/*.csv", Records: sheaf.RecordsLines}, "file://DIR/results", "results", 3},
		"same root":     {&sheaf.Split{Glob: "/*/", BatchSize: 1}, "file://DIR", ".", 3},
		"by date":       {&sheaf.Split{Glob: "/**", BatchSize: 1}, "car://DIR/results/tuesday", "results/monday", 3},
		"through link":  {&sheaf.Split{Glob: "/**", BatchSize: 1}, "file://DIR-link/results", "results", 3},
		"in a matched":  {&sheaf.Split{Glob: "/*/", BatchSize: 1}, "file://DIR/results", "results", 2},
		"without split": {nil, "file://DIR/results", "results", 1},
	} {
		dir := t.TempDir() + "/in"
		write := func(name string) {
			file := filepath.Join(dir, name)
			if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte("1\n"), 0o644)); err != nil {
				t.Fatal(err)
			}
		}
		write("data/a.csv")
		write(c.runs + "/count-notes/b.csv")
		write(c.runs + "/" + string(sheaf.NewRunID("other")) + "/1/outputs/o/n.csv")
		if err := os.Symlink(dir, dir+"-link"); err != nil {
			t.Fatal(err)
		}
		job := &sheaf.Job{Name: "count", Count: 1, Split: c.split,
			Inputs: []sheaf.Input{{Name: "in", Source: "file://" + dir, Mount: "/in"}}}
		job.Publish = &sheaf.Publish{To: string(bytes.Replace([]byte(c.to), []byte("DIR"), []byte(dir), 1))}
		sources := source.Config{Files: []source.Root{{Path: "/"}}}
		before, _, err := Digest(t.Context(), job, "in", sources)
		if err != nil {
			t.Fatal(err)
		}
		write(c.runs + "/" + string(sheaf.NewRunID(job.Name)) + "/1/outputs/o/n.csv")
		if after, _, err := Digest(t.Context(), job, "in", sources); err != nil || !bytes.Equal(after, before) {
			t.Errorf("%s: got the digest %x, %v after publishing; want %x", name, after, err, before)
		}
		if c.split == nil {
			continue
		}
		if stats, err := List(t.Context(), job, nil, sources, func(*shard.View) error { return nil }); err != nil ||
			stats.Atoms != c.atoms {
			t.Errorf("%s: got %d atoms, %v; want %d", name, stats.Atoms, err, c.atoms)
		}
	}
}
