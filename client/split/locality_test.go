package split

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/sheaf-run/agent/data/cache"
	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/merged"
	"github.com/sheaf-run/agent/sheaf"
)

func TestLocator(t *testing.T) {
	const size = minLocalBytes
	var lines []byte
	for _, name := range []string{"a", "b", "c/f"} { // each on the node of its first letter
		f := sheaf.File{Output: "o", Path: name, Size: size, Parts: []sheaf.Part{{Node: sheaf.NodeID(name[:1]), Size: size}}}
		lines = append(f.AppendJSON(lines), '\n')
	}
	manifest := filepath.Join(t.TempDir(), "manifest")
	if err := os.WriteFile(manifest, lines, 0o600); err != nil {
		t.Fatal(err)
	}
	result := merged.Config{Output: "o", Manifest: func(context.Context) (string, func(), error) { return manifest, func() {}, nil }}
	open := func(string) (source.Source, error) { return &cache.Source{Source: merged.New(result)}, nil }
	l := newLocator(&sheaf.Job{Split: &sheaf.Split{}, Inputs: []sheaf.Input{
		{Name: "in", Mount: "/in", Source: "job://j/o"},
		{Name: "model", Mount: "/model", Source: "job://j/o", Broadcast: true},
		{Name: "bucket", Mount: "/bucket", Source: "s3://b"},
	}}, source.Config{Others: map[string]source.Opener{"job": open}})
	defer l.close()
	atom := func(input, rel string, size int64) shard.Atom {
		return shard.Atom{Input: input, Path: "/" + input + "/" + rel, Size: size, Dir: rel == "c"}
	}
	for i, c := range []struct {
		want  string
		atoms []shard.Atom
	}{
		{"none", []shard.Atom{atom("in", "a", size-1)}},
		{"a", []shard.Atom{atom("in", "a", size)}},
		{"c", []shard.Atom{atom("in", "c", size)}},
		{"none", []shard.Atom{atom("in", "a", size), atom("in", "b", size), atom("in", "c", size)}},
		{"b", []shard.Atom{atom("in", "a", size), atom("in", "b", 2*size), atom("in", "c", size)}},
		{"b", append(slices.Repeat([]shard.Atom{atom("in", "a", 1)}, 100), atom("in", "b", size))},
		{"a", []shard.Atom{atom("in", "a", size), atom("model", "b", 9*size)}},
		{"none", []shard.Atom{atom("bucket", "x", size), atom("bucket", "y", size), atom("bucket", "z", size)}},
	} {
		l.add(t.Context(), &shard.View{Index: i, Atoms: c.atoms})
		got := "none"
		if column := l.result().GetPartitions(); i < len(column) {
			got = l.result().Nodes[column[i]-1]
		}
		if got != c.want {
			t.Errorf("partition %d: got %s, want %s", i, got, c.want)
		}
	}
}
