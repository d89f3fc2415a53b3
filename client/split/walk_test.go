package split

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

func TestWalkAhead(t *testing.T) {
	dir := t.TempDir()
	want := []string{"/in"}
	for i := range (readAheadBatches + 2) * source.BatchEntries {
		want = append(want, fmt.Sprintf("/in/%05d", i))
		if err := os.WriteFile(fmt.Sprintf("%s/%05d", dir, i), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	tree, err := source.OpenTree([]sheaf.Input{{Name: "in", Source: sheaf.FileURL(dir), Mount: "/in"}},
		source.Config{Files: []source.Root{{Path: dir}}})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = tree.Close() }()

	var got []string
	err = walkAhead(t.Context(), tree, nil, func(batch []sheaf.Entry) error {
		for _, e := range batch {
			got = append(got, e.Path)
		}
		return nil
	})
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("listed %d entries, %v; want %d in order", len(got), err, len(want))
	}

	rejected, calls := errors.New("refused"), 0
	err = walkAhead(t.Context(), tree, nil, func([]sheaf.Entry) error { calls++; return rejected })
	if !errors.Is(err, rejected) || calls != 1 {
		t.Errorf("after a rejected batch: got %v and %d calls, want its error and 1", err, calls)
	}

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	if err := walkAhead(ctx, tree, nil, func([]sheaf.Entry) error { cancel(); return nil }); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want context.Canceled", err)
	}
}
