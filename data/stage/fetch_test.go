package stage

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// TestFetchErrors checks that a missing file counts as changed, but a missing block of fixed content does not.
func TestFetchErrors(t *testing.T) {
	missing := sheaf.NotFound.New("the CAR file has no block bafy")
	for _, c := range []struct {
		identity string
		err      error
		class    sheaf.Class
		want     string
	}{
		{"etag:1", missing, sheaf.Conflict, `file "/in/a" changed since the split: it is gone`},
		{"cid:bafkrei", missing, sheaf.NotFound, `the CAR file has no block bafy`},
		{"etag:1", errors.New("connection refused"), "", "connection refused"},
	} {
		err := fetchError("/in/a", c.identity, c.err)
		if c.class != "" && sheaf.ClassOf(err) != c.class || !strings.HasPrefix(err.Error(), c.want) {
			t.Errorf("%s, %v: got %v, want %q of class %q", c.identity, c.err, err, c.want, c.class)
		}
	}
}

// fakeFetcher is a remote source that records which files are fetched, and how many are still in use.
type fakeFetcher struct {
	mu      sync.Mutex
	fetched []string
	used    int
}

func (*fakeFetcher) Local(string) (string, bool) { return "", false }

func (*fakeFetcher) List(context.Context, source.Scope, func([]sheaf.Entry) error) error {
	return errors.New("listed")
}

func (w *fakeFetcher) Fetch(_ context.Context, rel, identity string) (string, func(), error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.fetched = append(w.fetched, rel+" "+identity)
	w.used++
	return "/cache/" + rel, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.used--
	}, nil
}

// TestFetchAhead checks that the remote files of a shard are fetched, and may be evicted afterwards.
func TestFetchAhead(t *testing.T) {
	w := &fakeFetcher{}
	inputs := []Input{{Name: "far", Mount: "/far", Source: w}, {Name: "near", Mount: "/near", Source: rootlessSource{}}}
	shard := sheaf.Shard{Data: []sheaf.Datum{
		{Atoms: []sheaf.Atom{{Path: "/far/a", Input: "far", Identity: "etag:1"}, {Path: "/near/b", Input: "near"}}},
		{Atoms: []sheaf.Atom{{Path: "/far/d/c", Input: "far", Identity: "etag:2"}, {Path: "/far/e", Input: "far", Dir: true}}},
	}}
	if err := FetchAhead(t.Context(), shard, inputs); err != nil {
		t.Fatal(err)
	}
	slices.Sort(w.fetched)
	if want := []string{"a etag:1", "d/c etag:2"}; !slices.Equal(w.fetched, want) || w.used != 0 {
		t.Errorf("fetched %q with %d in use, want %q with none", w.fetched, w.used, want)
	}
}
