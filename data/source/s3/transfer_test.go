package s3

import (
	"errors"
	"net/http"
	"os"
	"sync/atomic"
	"testing"

	"github.com/sheaf-run/agent/data/cache"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/sourcetest"
)

// TestOneRequest checks that one request fetches a listed object into the cache, none is sent for a cached one, and
// another version never gets there.
func TestOneRequest(t *testing.T) {
	s := startService(t)
	s.put(t, "in/a", "first")
	s.put(t, "in/b", "second")
	var requests atomic.Int32
	count := func(http.ResponseWriter, *http.Request) bool {
		requests.Add(1)
		return false
	}
	cached, err := cache.Open(t.TempDir(), 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	src := &cache.Source{Source: mustOpen(t, s, "s3://data/in/"), URL: "s3://data/in/", Cache: cached}
	listed := sourcetest.List(t, src, source.Scope{})
	s.fail.Store(&count)
	for _, want := range []int32{1, 0} {
		requests.Store(0)
		host, release, err := src.Fetch(t.Context(), "a", listed[0].Identity())
		if err != nil {
			t.Fatal(err)
		}
		if got, err := os.ReadFile(host); err != nil || string(got) != "first" {
			t.Errorf("got %q, %v, want first", got, err)
		}
		release()
		if n := requests.Load(); n != want {
			t.Errorf("%d requests, want %d", n, want)
		}
	}
	s.put(t, "in/b", "other!")
	if _, _, err := src.Fetch(t.Context(), "b", listed[1].Identity()); !errors.Is(err, source.ErrChanged) {
		t.Errorf("an object that was replaced: got %v, want source.ErrChanged", err)
	}
}
