package ipfs

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/ipld/go-car/v2/storage"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/car"
	"github.com/sheaf-run/agent/data/source/httpio"
	"github.com/sheaf-run/agent/data/source/sourcetest"
	"github.com/sheaf-run/agent/sheaf"
)

// startGateway starts a gateway that has the blocks of the files. intercept, if not nil, handles the requests instead.
func startGateway(t *testing.T, files map[string]string, intercept func(w http.ResponseWriter, block []byte) bool) (string, cid.Cid) {
	t.Helper()
	dir := t.TempDir()
	for path, content := range files {
		path = filepath.Join(dir, path)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	f, err := os.Create(filepath.Join(t.TempDir(), "x.car"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	root, err := car.Write(t.Context(), dir, f)
	if err != nil {
		t.Fatal(err)
	}
	blocks, err := storage.OpenReadable(f)
	if err != nil {
		t.Fatal(err)
	}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("format") != "raw" || r.Header.Get("Accept") != "application/vnd.ipld.raw" {
			http.Error(w, "this gateway gives raw blocks alone", http.StatusNotAcceptable)
			return
		}
		c, err := cid.Decode(strings.TrimPrefix(r.URL.Path, "/ipfs/"))
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		block, err := blocks.Get(r.Context(), c.KeyString())
		if err != nil {
			http.NotFound(w, r)
			return
		}
		if intercept == nil || !intercept(w, block) {
			_, _ = w.Write(block)
		}
	}))
	t.Cleanup(s.Close)
	return s.URL, root
}

func open(t *testing.T, source string, gateways ...string) source.Source {
	t.Helper()
	open, err := Opener(Options{Gateways: gateways})
	if err != nil {
		t.Fatal(err)
	}
	s, err := open(source)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

func TestSuite(t *testing.T) {
	sourcetest.Run(t, sourcetest.Harness{New: func(t *testing.T, files map[string]string) source.Source {
		gateway, root := startGateway(t, files, nil)
		return open(t, "ipfs://"+root.String(), gateway)
	}, AnyBytes: true})
}

func readFile(t *testing.T, s source.Source, path string) (string, error) {
	t.Helper()
	f, err := s.Open(t.Context(), path, "")
	if err != nil {
		return "", err
	}
	defer f.Close()
	b, err := io.ReadAll(f)
	return string(b), err
}

// TestGateways checks that a gateway that corrupts, fails, truncates or lacks the block is skipped, and the content is
// correct.
func TestGateways(t *testing.T) {
	files := map[string]string{"d/big": strings.Repeat("0123456789abcdef", 300_000), "d/small": "x"}
	var n atomic.Int64
	healthy, root := startGateway(t, files, func(w http.ResponseWriter, _ []byte) bool {
		switch n.Add(1) % 4 {
		case 1:
			w.WriteHeader(http.StatusServiceUnavailable)
		case 2:
			w.Header().Set("Content-Length", "1000000")
			_, _ = io.WriteString(w, "the beginning of")
			panic(http.ErrAbortHandler)
		default:
			return false
		}
		return true
	})
	corrupt, _ := startGateway(t, files, func(w http.ResponseWriter, block []byte) bool {
		block[0] ^= 1
		_, _ = w.Write(block)
		return true
	})
	endless, _ := startGateway(t, files, func(w http.ResponseWriter, _ []byte) bool {
		for {
			if _, err := w.Write(make([]byte, 1<<20)); err != nil {
				return true
			}
		}
	})
	otherHost := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("got a request for %s at another host, want none", r.URL)
	}))
	defer otherHost.Close()
	location, _ := startGateway(t, files, func(w http.ResponseWriter, _ []byte) bool {
		w.Header().Set("Location", otherHost.URL)
		w.WriteHeader(http.StatusFound)
		return true
	})
	empty, _ := startGateway(t, nil, nil)
	for _, gateways := range [][]string{{healthy}, {corrupt, healthy}, {endless, empty, healthy},
		{"http://127.0.0.1:1", location, healthy + "/"}} {
		s := open(t, "ipfs://"+root.String()+"/d/", gateways...)
		for _, name := range []string{"big", "small"} {
			if got, err := readFile(t, s, name); err != nil || got != files["d/"+name] {
				t.Errorf("%v, %s: got %d bytes, %v, want the original", gateways, name, len(got), err)
			}
		}
	}
	if _, err := readFile(t, open(t, "ipfs://"+root.String(), corrupt), "d/small"); sheaf.ClassOf(err) != sheaf.Unavailable ||
		!strings.Contains(err.Error(), "is corrupt") {
		t.Errorf("gateway with corrupt blocks: got %v, want Unavailable", err)
	}
	if _, err := readFile(t, open(t, "ipfs://"+root.String(), empty, empty), "d/small"); sheaf.ClassOf(err) != sheaf.NotFound {
		t.Errorf("gateways that have nothing: got %v, want NotFound", err)
	}
	if _, err := readFile(t, open(t, "ipfs://"+root.String(), location), "d/small"); sheaf.ClassOf(err) != sheaf.Unavailable ||
		!strings.Contains(err.Error(), "redirects to "+otherHost.URL) {
		t.Errorf("redirecting gateway: got %v, want Unavailable with the location", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := open(t, "ipfs://"+root.String(), healthy).Stat(ctx, "d"); !errors.Is(err, context.Canceled) {
		t.Errorf("cancelled: got %v, want context.Canceled", err)
	}
}

// startSubdomainGateway starts a gateway that redirects each CID to a subdomain of host, as kubo does for localhost.
func startSubdomainGateway(t *testing.T, files map[string]string, host string) (gateway string, root cid.Cid, requests *atomic.Int64) {
	t.Helper()
	blocks, root := startGateway(t, files, nil)
	requests = &atomic.Int64{}
	var port string
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name, _, _ := strings.Cut(r.Host, ":")
		if label, ok := strings.CutSuffix(name, ".ipfs."+host); ok {
			requests.Add(1)
			r.URL.Path = "/ipfs/" + label
			to, _ := url.Parse(blocks)
			httputil.NewSingleHostReverseProxy(to).ServeHTTP(w, r)
			return
		}
		label := strings.TrimPrefix(r.URL.Path, "/ipfs/")
		http.Redirect(w, r, "http://"+label+".ipfs."+host+":"+port+"/?"+r.URL.RawQuery, http.StatusMovedPermanently)
	}))
	t.Cleanup(s.Close)
	_, port, _ = net.SplitHostPort(s.Listener.Addr().String())
	return "http://localhost:" + port, root, requests
}

func TestSubdomainGateway(t *testing.T) {
	files := map[string]string{"a": "1", "d/b": strings.Repeat("0123456789abcdef", 100_000)}
	gateway, root, requests := startSubdomainGateway(t, files, "localhost")
	s := open(t, "ipfs://"+root.String(), gateway)
	for name, want := range files {
		if got, err := readFile(t, s, name); err != nil || got != want {
			t.Errorf("%s: got %d bytes, %v, want %d", name, len(got), err, len(want))
		}
	}
	if requests.Load() < 4 {
		t.Errorf("got %d requests to subdomains, want at least 4", requests.Load())
	}
}

func TestRedirects(t *testing.T) {
	for _, c := range []struct {
		from, to string
		follow   bool
	}{
		{"http://localhost:8080/ipfs/x", "http://x.ipfs.localhost:8080/", true},
		{"https://Example.org/ipfs/x", "https://x.ipfs.example.org/", true},
		{"http://example.org/ipfs/x", "https://x.ipfs.example.org/", true},
		{"https://example.org/ipfs/x", "http://x.ipfs.example.org/", false},
		{"http://localhost:8080/ipfs/x", "http://x.ipfs.localhost:9090/", false},
		{"http://localhost:8080/ipfs/x", "http://localhost:8080/elsewhere", false},
		{"https://example.org/ipfs/x", "https://x.ipfs.example.com/", false},
		{"https://example.org/ipfs/x", "https://ipfs.example.org/", false},
		{"https://example.org/ipfs/x", "https://a.b.ipfs.example.org/", false},
	} {
		if got := isSubdomain(parseURL(t, c.from), parseURL(t, c.to)); got != c.follow {
			t.Errorf("redirect from %s to %s: got followed %v, want %v", c.from, c.to, got, c.follow)
		}
	}
}

// TestRetryAfter checks that a gateway's Retry-After is honored, while other gateways are used.
func TestRetryAfter(t *testing.T) {
	var rejected, early atomic.Int64
	var until atomic.Int64
	busy, root := startGateway(t, map[string]string{"a": "1"}, func(w http.ResponseWriter, _ []byte) bool {
		now := time.Now().UnixNano()
		if rejected.CompareAndSwap(0, 1) {
			until.Store(now + int64(900*time.Millisecond))
			w.Header().Set("Retry-After", "1")
			w.WriteHeader(http.StatusTooManyRequests)
			return true
		}
		if now < until.Load() {
			early.Add(1)
		}
		return false
	})
	if got, err := readFile(t, open(t, "ipfs://"+root.String(), busy), "a"); err != nil || got != "1" || rejected.Load() != 1 ||
		early.Load() != 0 {
		t.Errorf("got %q, %v, %d rejections and %d early requests, want 1, nil, 1 and 0", got, err, rejected.Load(), early.Load())
	}

	hour, root := startGateway(t, map[string]string{"a": "1"}, func(w http.ResponseWriter, _ []byte) bool {
		w.Header().Set("Retry-After", "3600")
		w.WriteHeader(http.StatusTooManyRequests)
		return true
	})
	healthy, _ := startGateway(t, map[string]string{"a": "1"}, nil)
	throttle := &httpio.Throttle{}
	opener, err := Opener(Options{Gateways: []string{hour, healthy}, Throttle: throttle})
	if err != nil {
		t.Fatal(err)
	}
	u, err := url.Parse(hour)
	if err != nil {
		t.Fatal(err)
	}
	permit, err := throttle.Acquire(t.Context(), u.Host) // another source of this node was rejected
	if err != nil {
		t.Fatal(err)
	}
	permit.Release(&http.Response{StatusCode: http.StatusTooManyRequests, Header: http.Header{"Retry-After": {"3600"}}})
	s, err := opener("ipfs://" + root.String())
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if got, err := readFile(t, s, "a"); err != nil || got != "1" {
		t.Errorf("with one gateway paused: got %q, %v, want 1", got, err)
	}
}

func TestInvalidURLs(t *testing.T) {
	const healthy = "bafkreifjjcie6lypi6ny7amxnfftagclbuxndqonfipmb64f2km2devei4"
	withBlocks, err := Opener(Options{Gateways: []string{"http://127.0.0.1:1"}})
	if err != nil {
		t.Fatal(err)
	}
	for _, u := range []string{"ipfs://", "ipfs://example.org/x", "ipfs://not-a-cid", "ipfs://" + healthy[:40],
		"ipfs://" + healthy + "/../x",
		"ipfs://" + healthy + "/a%zz",
		"ipfs://" + healthy + "?format=car", "ipfs://" + healthy + "#x",
		"ipfs://bafyreigh2akiscaildcqabsyg3dfr6chu3fgpregiymsck7e7aqa4s52zy"} {
		if _, err := withBlocks(u); sheaf.ClassOf(err) != sheaf.Invalid {
			t.Errorf("%s: got %v, want Invalid", u, err)
		}
	}
	withoutBlocks, err := Opener(Options{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := withoutBlocks("ipfs://" + healthy); sheaf.ClassOf(err) != sheaf.Denied {
		t.Errorf("no gateway: got %v, want Denied", err)
	}
	for _, g := range []string{"", "127.0.0.1:8080", "ftp://x", (&url.URL{Scheme: "https", User: url.User("me"), Host: "x"}).String(),
		"https://x/?a"} {
		if _, err := Opener(Options{Gateways: []string{g}}); sheaf.ClassOf(err) != sheaf.Invalid {
			t.Errorf("gateway %q: got %v, want Invalid", g, err)
		}
	}
}
