package https

import (
	"errors"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/data/cache"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/sourcetest"
)

// TestOneRequest checks how many requests it takes to fetch a listed file into the cache, and that only the listed
// version gets there.
func TestOneRequest(t *testing.T) {
	for unsupported, want := range map[string]int64{"": 1, "range": 1, "etag": 2} { // without an ETag, a second one checks for changes
		t.Run("without "+unsupported, func(t *testing.T) {
			s := startServer(t)
			s.unsupported = unsupported
			data := strings.Repeat("0123456789abcdef", 32<<10)
			u := s.put("big.gz", data)
			cached, err := cache.Open(t.TempDir(), 100<<20)
			if err != nil {
				t.Fatal(err)
			}
			src := &cache.Source{Source: s.open(t, u), URL: u, Cache: cached}
			fetch := func(path, identity string) (string, error) {
				host, release, err := src.Fetch(t.Context(), path, identity)
				if err != nil {
					return "", err
				}
				defer release()
				b, err := os.ReadFile(host)
				return string(b), err
			}
			listed := sourcetest.List(t, src, source.Scope{})[0]
			for _, more := range []int64{want, 0} {
				before := s.requests.Load()
				if got, err := fetch(listed.Path, listed.Identity()); err != nil || got != data {
					t.Fatalf("fetched %d bytes, want %d: %v", len(got), len(data), err)
				}
				if n := s.requests.Load() - before; n != more {
					t.Errorf("%d requests, want %d", n, more)
				}
			}

			listed = sourcetest.List(t, src, source.Scope{})[0]
			s.put("big.gz", strings.ToUpper(data)+"!")
			if _, err := fetch(listed.Path, "etag:other:5"); !errors.Is(err, source.ErrChanged) {
				t.Errorf("another version: got %v, want source.ErrChanged", err)
			}
			if got, err := fetch(listed.Path, listed.Identity()); err != nil || got != data {
				t.Errorf("cached version: got %d bytes, %v, want the original", len(got), err)
			}

			// A transfer that breaks resumes with the same version only.
			listed = sourcetest.List(t, src, source.Scope{})[0]
			broken := false
			s.mu.Lock()
			s.intercept = func(w http.ResponseWriter, r *http.Request) bool {
				if broken {
					return false
				}
				broken = true
				truncateResponse(s, w, r)
				return true
			}
			s.mu.Unlock()
			if got, err := fetch(listed.Path, listed.Identity()); err != nil || got != strings.ToUpper(data)+"!" {
				t.Errorf("after an interruption: got %d bytes, %v, want the new version", len(got), err)
			}
		})
	}
}
