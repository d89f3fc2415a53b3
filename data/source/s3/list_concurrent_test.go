package s3

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/sourcetest"
	"github.com/sheaf-run/agent/internal/testkit/seeded"
	"github.com/sheaf-run/agent/sheaf"
)

// fakeTransport is a service that lists some keys, with its quirks. It sends pages without a network.
type fakeTransport struct {
	quirks
	change func() // called before each request

	mu   sync.Mutex
	keys []string
}

func (c *fakeTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.change != nil {
		c.change()
	}
	q := r.URL.Query()
	p := c.list(c.keys, q.Get("prefix"), q.Get("delimiter"), q.Get("start-after"),
		strings.TrimPrefix(q.Get("continuation-token"), "after "))
	doc := pageXML{IsTruncated: fmt.Sprint(p.truncated)}
	for _, o := range p.objects {
		if o.isPrefix {
			doc.CommonPrefixes = append(doc.CommonPrefixes, prefixXML{o.key})
		} else {
			doc.Contents = append(doc.Contents, objectXML{Key: o.key, ETag: `"e"`, Size: "1"})
		}
		if p.truncated {
			doc.NextContinuationToken = "after " + o.key
		}
	}
	body, err := xml.Marshal(doc)
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Body: io.NopCloser(bytes.NewReader(body)), Request: r}, err
}

func (c *fakeTransport) open(t *testing.T, url string) source.Source {
	t.Helper()
	s, err := Opener([]Bucket{{Pattern: "*", Endpoint: "http://s3.example.org", Region: "us-east-1", PathStyle: true, Anonymous: true,
		Transport: c}})(url)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// dropConflicts removes keys of objects that have others below them: no path is a file and a directory.
func dropConflicts(keys []string) []string {
	dirs := map[string]bool{}
	for _, k := range keys {
		for i := range k {
			if k[i] == '/' {
				dirs[k[:i]] = true
			}
		}
	}
	return slices.DeleteFunc(keys, func(k string) bool { return dirs[k] })
}

// expectedPaths returns the listing of some keys: excluded directories have no content.
func expectedPaths(keys []string, descend func(string) bool) []string {
	var all []string
	for _, k := range keys {
		whole := true
		for i := 0; i < len(k) && whole; i++ {
			if k[i] == '/' {
				all = append(all, k[:i]+"/")
				whole = descend(k[:i])
			}
		}
		if whole && !strings.HasSuffix(k, "/") {
			all = append(all, k)
		}
	}
	slices.SortFunc(all, func(a, b string) int { return strings.Compare(strings.TrimSuffix(a, "/"), strings.TrimSuffix(b, "/")) })
	return slices.Compact(all)
}

// TestConcurrentListing checks that ranges listed at the same time give the listing of the keys, whatever the service ignores.
func TestConcurrentListing(t *testing.T) {
	for seed := range uint64(60) {
		r := seeded.Rand(seed, 1)
		c := &fakeTransport{quirks: randomQuirks(r), keys: dropConflicts(randomKeys(r, 1+r.IntN(6000)))}
		c.maxKeys += r.IntN(200)
		descend := func(dir string) bool { return seed%3 > 0 || !strings.HasSuffix(dir, "a") }
		got := sourcetest.Paths(sourcetest.List(t, c.open(t, "s3://data/"), source.Scope{Descend: descend}))
		if want := expectedPaths(c.keys, descend); !slices.Equal(got, want) {
			i := 0
			for i < min(len(got), len(want)) && got[i] == want[i] {
				i++
			}
			t.Fatalf("seed %d, %+v: %d entries, want %d; entry %d is %q, want %q",
				seed, c.quirks, len(got), len(want), i, got[i:min(i+3, len(got))], want[i:min(i+3, len(want))])
		}
	}
}

// TestChangesWhileListed checks that objects that come and go during a listing do not disturb the others.
func TestChangesWhileListed(t *testing.T) {
	for seed := range uint64(30) {
		r := seeded.Rand(seed, 2)
		all := dropConflicts(randomKeys(r, 4000))
		isStable := map[string]bool{}
		for _, k := range all {
			isStable[k] = r.IntN(3) > 0 && !strings.HasSuffix(k, "/")
		}
		c := &fakeTransport{quirks: quirks{maxKeys: 2 + r.IntN(100)}, keys: all}
		c.change = func() {
			c.keys = slices.DeleteFunc(slices.Clone(all), func(k string) bool { return !isStable[k] && r.IntN(2) == 0 })
		}
		last, files := "", 0
		err := c.open(t, "s3://data/").List(t.Context(), source.Scope{}, func(entries []sheaf.Entry) error {
			for _, e := range entries {
				if e.Path <= last {
					return fmt.Errorf("%q follows %q", e.Path, last)
				}
				if last = e.Path; e.Kind == sheaf.EntryFile && isStable[e.Path] {
					files++
				}
			}
			return nil
		})
		want := 0
		for _, stable := range isStable {
			if stable {
				want++
			}
		}
		if err != nil || files != want {
			t.Fatalf("seed %d: got %d of the %d unchanged objects, %v, want all", seed, files, want, err)
		}
	}
}
