package ipfs

import (
	"net/http"
	"os"
	"sync/atomic"
	"testing"

	"github.com/sheaf-run/agent/data/cache"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/sourcetest"
)

// TestOneRequest checks that one request fetches a listed file of one block, and none is sent for a cached one.
func TestOneRequest(t *testing.T) {
	var requests atomic.Int32
	gateway, root := startGateway(t, map[string]string{"a": "first", "b": "second"}, func(http.ResponseWriter, []byte) bool {
		requests.Add(1)
		return false
	})
	cached, err := cache.Open(t.TempDir(), 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	u := "ipfs://" + root.String()
	src := &cache.Source{Source: open(t, u, gateway), URL: u, Cache: cached}
	listed := sourcetest.List(t, src, source.Scope{})
	for _, want := range []int32{1, 0} {
		requests.Store(0)
		host, release, err := src.Fetch(t.Context(), "b", listed[1].Identity())
		if err != nil {
			t.Fatal(err)
		}
		if got, err := os.ReadFile(host); err != nil || string(got) != "second" {
			t.Errorf("got %q, %v, want second", got, err)
		}
		release()
		if n := requests.Load(); n != want {
			t.Errorf("%d requests, want %d", n, want)
		}
	}
}
