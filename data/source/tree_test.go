package source_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/sourcetest"
	"github.com/sheaf-run/agent/sheaf"
)

var allowAll = source.Config{Files: []source.Root{{Path: "/"}}}

// createVolumes creates a directory for each mount, with the given files.
func createVolumes(t testing.TB, files map[string][]string) (inputs []sheaf.Input) {
	top := t.TempDir()
	for mount, names := range files {
		dir := filepath.Join(top, fmt.Sprint(len(inputs)))
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		for _, n := range names {
			path := filepath.Join(dir, n)
			if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(path, []byte(n), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		inputs = append(inputs, sheaf.Input{Name: strings.NewReplacer("/", "_").Replace(mount), Source: "file://" + dir, Mount: mount})
	}
	return inputs
}

func openTree(t testing.TB, inputs []sheaf.Input) *source.Tree {
	tree, err := source.OpenTree(inputs, allowAll)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { tree.Close() })
	return tree
}

// walk returns the entries under dir.
func walk(t testing.TB, tree *source.Tree, dir string) (all []sheaf.Entry) {
	err := tree.Walk(context.Background(), nil, func(b []sheaf.Entry) error {
		for _, e := range b {
			if e.Path != dir && sheaf.PathWithin(e.Path, dir) {
				all = append(all, e)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func TestTreeIsInOrder(t *testing.T) {
	inputs := createVolumes(t, map[string][]string{"/in/a": {"x", "b/c"}, "/in/a-b": {"y"}, "/in/a.c/d": {"z"}, "/other": nil})
	tree := openTree(t, inputs)
	got := sourcetest.Paths(walk(t, tree, "/"))
	want := []string{"/in/", "/in/a/", "/in/a-b/", "/in/a-b/y", "/in/a.c/", "/in/a.c/d/", "/in/a.c/d/z", "/in/a/b/", "/in/a/b/c", "/in/a/x",
		"/other/"}
	if !slices.Equal(got, want) {
		t.Errorf("tree:\n got %q\nwant %q", got, want)
	}
	for _, e := range walk(t, tree, "/") {
		name := ""
		if e.Input >= 0 {
			name = inputs[e.Input].Mount
		}
		switch {
		case e.Path == "/in":
			if name != "" {
				t.Errorf("/in: got the input %q, want none", name)
			}
		case e.Path == "/in/a.c" && name == "/in/a.c/d":
		case e.Path != name && !strings.HasPrefix(e.Path, name+"/"):
			t.Errorf("%s: got the input at %q, want the one that contains it", e.Path, name)
		}
	}
	f, err := tree.Open(t.Context(), "/in/a/b/c", "")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if b, err := io.ReadAll(f); err != nil || string(b) != "b/c" {
		t.Errorf("/in/a/b/c: got %q, %v, want b/c", b, err)
	}
	if _, err := tree.Open(t.Context(), "/elsewhere/c", ""); sheaf.ClassOf(err) != sheaf.NotFound {
		t.Errorf("outside all mounts: got %v, want NotFound", err)
	}
}

func TestTreeNamesTheInput(t *testing.T) {
	_, err := source.OpenTree([]sheaf.Input{{Name: "images", Source: "/nowhere", Mount: "/in"}}, allowAll)
	if sheaf.ClassOf(err) != sheaf.NotFound || !strings.Contains(err.Error(), `input "images"`) {
		t.Errorf("got %v, want NotFound with %q", err, `input "images"`)
	}
	for _, mounts := range [][]string{{"/a", "/a"}, {"/a", "/a/b"}, {"/a/b", "/a"}, {"/", "/a"}, {"a"}} {
		var inputs []sheaf.Input
		for _, m := range mounts {
			inputs = append(inputs, sheaf.Input{Name: m, Source: t.TempDir(), Mount: m})
		}
		tree, err := source.OpenTree(inputs, allowAll)
		if sheaf.ClassOf(err) != sheaf.Invalid {
			t.Errorf("mounts %q: got %v, want Invalid", mounts, err)
		}
		if err == nil {
			tree.Close()
		}
	}
}

// splitInputs does a complete split, as clients do.
func splitInputs(ctx context.Context, inputs []sheaf.Input, rule sheaf.Split) ([]sheaf.Shard, shard.Stats, error) {
	tree, err := source.OpenTree(inputs, allowAll)
	if err != nil {
		return nil, shard.Stats{}, err
	}
	defer tree.Close()
	r, err := shard.Compile(&sheaf.Job{Inputs: inputs, Split: &rule})
	if err != nil {
		return nil, shard.Stats{}, err
	}
	var chunks [][]byte
	w := shard.NewWriter(func(c shard.Chunk) error { chunks = append(chunks, c.Data); return nil })
	s := shard.NewSplitter(r, w.Add)
	if err := tree.Walk(ctx, r.Descend, s.Add); err != nil {
		return nil, shard.Stats{}, err
	}
	stats, err := s.Finish()
	if err != nil {
		return nil, stats, err
	}
	if _, _, err := w.Close(); err != nil {
		return nil, stats, err
	}
	shards, err := shard.Decode(chunks, 0, stats.Partitions)
	return shards, stats, err
}

func TestSplitOfTheTwoVolumes(t *testing.T) {
	inputs := createVolumes(t, map[string][]string{
		"/input_images/volume1": {"image1.jpg", "image2.jpg", "readme", "sub/image3.jpg"},
		"/input_images/volume2": {"image1.jpg", "photo.jpg"},
	})
	shards, stats, err := splitInputs(t.Context(), inputs,
		sheaf.Split{BasePath: "/input_images/", Glob: "/volume*/image*.jpg", BatchSize: 2})
	if err != nil {
		t.Fatal(err)
	}
	var lines []string
	for i := range shards {
		var paths []string
		for _, d := range shards[i].Data {
			paths = append(paths, d.Atoms[0].Path)
		}
		lines = append(lines, strings.Join(paths, " "))
	}
	want := []string{"/input_images/volume1/image1.jpg /input_images/volume1/image2.jpg", "/input_images/volume2/image1.jpg"}
	if !slices.Equal(lines, want) || stats.Atoms != 3 || stats.Bytes != 30 {
		t.Errorf("got %q, %+v, want %q with 3 atoms and 30 bytes", lines, stats, want)
	}
}

// TestPrunedWalkGivesTheSameShards checks that directories excluded by Descend never affect the shards.
func TestPrunedWalkGivesTheSameShards(t *testing.T) {
	inputs := createVolumes(t, map[string][]string{
		"/in/a":   {"a", "b.txt", "c/a", "c/b.txt", "c/d/e/a", "c-d/a", "f/g/a/a"},
		"/in/a-b": {"a", "c/a", "c/c/c/c"},
	})
	tree := openTree(t, inputs)
	rapid.Check(t, func(t *rapid.T) {
		seg := rapid.SampledFrom([]string{"*", "a", "a*", "**", "c", "*.txt", "{a,c}", "[a-c]"})
		rule := sheaf.Split{
			Glob: "/" + strings.Join(rapid.SliceOfN(seg, 1, 4).Draw(t, "glob"), "/") + rapid.SampledFrom([]string{"", "/"}).Draw(t,
				"slash"),
			Match:      rapid.SampledFrom([]string{"", "any", "dirs"}).Draw(t, "match"),
			BasePath:   rapid.SampledFrom([]string{"", "/in", "/in/a", "/in/a/c", "/in/a-b/c"}).Draw(t, "base"),
			BatchSize:  1,
			AllowEmpty: true,
		}
		r, err := shard.Compile(&sheaf.Job{Inputs: inputs, Split: &rule})
		if err != nil {
			t.Fatal(err)
		}
		run := func(descend func(string) bool) (all []sheaf.Shard, listed int64) {
			s := shard.NewSplitter(r, func(v *shard.View) error { all = append(all, v.Shard()); return nil })
			if err := tree.Walk(context.Background(), descend, s.Add); err != nil {
				t.Fatal(err)
			}
			stats, err := s.Finish()
			if err != nil {
				t.Fatal(err)
			}
			return all, stats.Listed
		}
		whole, listed := run(nil)
		pruned, prunedCount := run(r.Descend)
		if fmt.Sprint(whole) != fmt.Sprint(pruned) || prunedCount > listed {
			t.Fatalf("%+v: want the pruned walk to match\n%v\ngot\n%v", rule, whole, pruned)
		}
	})
}

// TestHostileTree splits a tree with all kinds of unusual entries.
func TestHostileTree(t *testing.T) {
	inputs := createVolumes(t, map[string][]string{"/in": {"good.txt", "new\nline.txt", "quo\"te'.txt", "\xff\xfe.txt", "d/x.txt"}})
	dir := strings.TrimPrefix(inputs[0].Source, "file://")
	for name, target := range map[string]string{"escape": "/etc/passwd", "dangling": "nothing", "loop": "loop", "d/round": "..",
		"link.txt": "d/x.txt"} {
		if err := os.Symlink(target, filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	if err := unix.Mkfifo(filepath.Join(dir, "pipe"), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ glob, names string }{
		{"/esc*", `"/in/escape" is a link out of the source`},
		{"/dang*", `"/in/dangling" is a dangling link`},
		{"/loop", `"/in/loop" is a dangling link`},
		{"/pipe", `"/in/pipe" is a FIFO`},
		{"/**", `"/in/dangling" is a dangling link`},
		{"/**/*.txt", `"/in/dangling" is a dangling link, and files of the job may be behind it`},
		{"/", `goes with the matched directory "/in"`},
	} {
		_, _, err := splitInputs(t.Context(), inputs, sheaf.Split{Glob: c.glob, BatchSize: 1})
		var e *sheaf.Error
		if !errors.As(err, &e) || e.Class != sheaf.Invalid || !strings.Contains(err.Error(), c.names) {
			t.Errorf("glob %q: got %v, want Invalid with %q", c.glob, err, c.names)
		}
	}
	shards, stats, err := splitInputs(t.Context(), inputs, sheaf.Split{Glob: "/{,d/}*.txt", BatchSize: 9})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, d := range shards[0].Data {
		got = append(got, d.Atoms[0].Path)
	}
	want := []string{"/in/d/x.txt", "/in/good.txt", "/in/link.txt", "/in/new\nline.txt", "/in/quo\"te'.txt", "/in/\xff\xfe.txt"}
	if !slices.Equal(got, want) || shards[0].Data[2].Atoms[0].Identity != shards[0].Data[0].Atoms[0].Identity {
		t.Errorf("got %q, %+v, want %q, and the link with its target's identity", got, stats, want)
	}
	shards, stats, err = splitInputs(t.Context(), inputs, sheaf.Split{Glob: "/d/**", BatchSize: 9})
	skipped := []string{`"/in/d/round"`}
	if err != nil || len(shards) != 1 || !slices.EqualFunc(stats.Warnings, skipped, strings.Contains) {
		t.Errorf("got %v, %+v, %v, want one shard and a warning about %s", shards, stats, err, skipped)
	}
}

// TestAtomIdentityMatches checks that the identity of a directory atom can be computed again, as package stage does to
// detect changes.
func TestAtomIdentityMatches(t *testing.T) {
	inputs := createVolumes(t, map[string][]string{"/in": {"d/a", "d/e/b", "f"}})
	shards, _, err := splitInputs(t.Context(), inputs, sheaf.Split{Glob: "/d", BatchSize: 1})
	if err != nil {
		t.Fatal(err)
	}
	atom := shards[0].Data[0].Atoms[0]
	tree := openTree(t, inputs)
	identity := func() string {
		h := shard.NewTreeHash(atom.Path)
		for _, e := range walk(t, tree, atom.Path) {
			h.Add(&e)
		}
		id, _ := h.Identity()
		return id
	}
	if id := identity(); id != atom.Identity {
		t.Fatalf("want the split's identity %s, got %s from the walk", atom.Identity, id)
	}
	host := strings.TrimPrefix(inputs[0].Source, "file://") + "/d/e/b"
	if err := os.WriteFile(host, []byte("longer than it was"), 0o644); err != nil {
		t.Fatal(err)
	}
	if id := identity(); id == atom.Identity {
		t.Fatal("after a file changed: got the same identity, want another")
	}
}
