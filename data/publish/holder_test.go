package publish_test

import (
	"context"
	"io"
	"iter"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/data/publish"
	"github.com/sheaf-run/agent/sheaf"
)

// TestHoldersWriteOnlyWholeFiles: a holder writes one part, so the merge must write a joined file itself.
func TestHoldersWriteOnlyWholeFiles(t *testing.T) {
	dest, client := bucket(t, math.MaxInt64)
	r := &result{}
	r.add(sheaf.File{Path: "joined"}, "one\n", "two\n")
	r.add(sheaf.File{Path: "link", Link: "whole"})
	r.add(sheaf.File{Path: "whole"}, strings.Repeat("x", 1<<20)) // enough to involve holders
	in := r.input(t, 1)
	manifest, err := io.ReadAll(in.Manifest)
	must(t, err)
	in.Manifest, in.Node = strings.NewReader(string(manifest)), "merger"
	var held []string
	in.Holders = func(ctx context.Context, _ sheaf.NodeID, probe string, files iter.Seq[publish.HeldFile], written func(int)) {
		h, err := publish.NewHolder(ctx, dest, in.Run, in.Attempt, probe)
		if err != nil {
			t.Error(err)
			return
		}
		for f := range files {
			open := func() (io.ReadCloser, error) { return in.Open(ctx, f.File, f.Parts[0]) }
			if err := h.Write(ctx, f.Object, f.Parts[0], open); err != nil {
				t.Error(err)
				return
			}
			held = append(held, f.Path)
			written(f.ID)
		}
	}
	must(t, put(t.Context(), dest, in))
	must(t, publish.Finish(t.Context(), dest, in.Run, in.Attempt, in.Result))
	r.check(t, objects(t, client, "results/here/"), in.Attempt)
	if want := []string{"whole"}; !slices.Equal(held, want) {
		t.Errorf("got %q written by the holder, want %q", held, want)
	}
}

func TestHolderWritesOnlyOutputsOfItsAttempt(t *testing.T) {
	dest, client := bucket(t, math.MaxInt64)
	const content, probe, allowed = "content", "r/1/.probe/id", "r/1/outputs/o/a"
	open := func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(content)), nil }
	must(t, dest.Put(t.Context(), publish.Object{Name: probe, Size: int64(len(content))}, open))
	h, err := publish.NewHolder(t.Context(), dest, "r", 1, content)
	must(t, err)
	r := &result{}
	r.add(sheaf.File{Path: "a"}, content)
	part := r.files[0].Parts[0]
	must(t, h.Write(t.Context(), allowed, part, open))
	for _, name := range []string{
		"latest.json", "r/manifest.json", "r/1/result.json", "r/2/outputs/o/a", "other/1/outputs/o/a",
		"r/1/outputs", "r/1/outputs2/a", "r/1/outputs/../../manifest.json",
	} {
		if err := h.Write(t.Context(), name, part, open); err == nil || sheaf.ClassOf(err) != sheaf.Denied {
			t.Errorf("%s: got %v, want it denied", name, err)
		}
	}
	if got, want := names(objects(t, client, "results/here/")), []string{probe, allowed}; !slices.Equal(got, want) {
		t.Errorf("got objects %q, want %q", got, want)
	}
}
