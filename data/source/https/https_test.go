package https

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/archive"
	"github.com/sheaf-run/agent/data/source/sourcetest"
	"github.com/sheaf-run/agent/sheaf"
)

// server is a web server whose files can change.
type server struct {
	*httptest.Server
	mu          sync.Mutex
	files       map[string]string // by path
	unsupported string            // unsupported features: "etag", "modified", "range", "length"
	intercept   func(w http.ResponseWriter, r *http.Request) bool
	requests    atomic.Int64
}

func startServer(t *testing.T) *server {
	t.Helper()
	s := &server{files: map[string]string{}}
	s.Server = httptest.NewUnstartedServer(s)
	s.Config.ErrorLog = log.New(io.Discard, "", 0) // some tests expect failed handshakes
	s.StartTLS()
	t.Cleanup(s.Close)
	return s
}

func (s *server) put(path, content string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.files["/"+path] = content
	return s.URL + (&url.URL{Path: "/" + path}).EscapedPath()
}

func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.requests.Add(1)
	s.mu.Lock()
	content, ok := s.files[r.URL.Path]
	intercept, unsupported := s.intercept, s.unsupported
	s.mu.Unlock()
	if intercept != nil && intercept(w, r) {
		return
	}
	if !ok {
		http.NotFound(w, r)
		return
	}
	var changed time.Time
	if !strings.Contains(unsupported, "modified") {
		changed = time.Date(2024, 1, 1, 0, 0, len(content), 0, time.UTC)
	}
	if !strings.Contains(unsupported, "etag") {
		w.Header().Set("ETag", fmt.Sprintf(`"%x"`, sha256.Sum256([]byte(content))))
	}
	if strings.Contains(unsupported, "range") {
		r.Header.Del("Range")
	}
	if strings.Contains(unsupported, "length") {
		w.(http.Flusher).Flush()
		_, _ = io.WriteString(w, content)
		return
	}
	http.ServeContent(w, r, "", changed, strings.NewReader(content))
}

// host returns the configuration block for the server.
func (s *server) host() Host {
	return Host{Pattern: "127.0.0.1", Private: true, CAs: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})}
}

func (s *server) open(t *testing.T, url string) source.Source {
	t.Helper()
	src, err := opener(t, s.host())(url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { src.Close() })
	return src
}

// loopbackOnly connects to the test's servers. It fails the test for any other address, without connecting: a broken guard must
// send nothing.
func loopbackOnly(t *testing.T) connectFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		if !netip.MustParseAddrPort(address).Addr().IsLoopback() {
			t.Errorf("got a connection to %s, want none outside the test", address)
			return nil, net.ErrClosed
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}
}

func opener(t *testing.T, hosts ...Host) source.Opener {
	t.Helper()
	open, err := Opener(Options{connect: loopbackOnly(t), Hosts: hosts, Cache: &dirCache{dir: t.TempDir()},
		Limits: archive.Limits{Dir: t.TempDir()}})
	if err != nil {
		t.Fatal(err)
	}
	return open
}

// dirCache is a Keeper that keeps everything.
type dirCache struct {
	mu  sync.Mutex
	dir string
}

func (f *dirCache) GetOrCreate(ctx context.Context, name string, create func(context.Context, io.Writer) error) (string, func(), error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	sum := sha256.Sum256([]byte(name))
	path := filepath.Join(f.dir, hex.EncodeToString(sum[:]))
	if _, err := os.Stat(path); err == nil {
		return path, func() {}, nil
	}
	var b bytes.Buffer
	if err := create(ctx, &b); err != nil {
		return "", nil, err
	}
	return path, func() {}, os.WriteFile(path, b.Bytes(), 0o600)
}

// list writes a list of the files.
func (s *server) list(files map[string]string) string {
	var b strings.Builder
	b.WriteString("# URL, and where it stands\n\n")
	i := 0
	for path, content := range files {
		i++
		u := s.put(fmt.Sprintf("file/%d", i), content)
		if i%2 == 0 {
			u = strings.TrimPrefix(u, s.URL)
		}
		fmt.Fprintf(&b, "%s %s\r\n", u, strings.ReplaceAll(url.PathEscape(path), "%2F", "/"))
	}
	return s.put("list.txt", b.String()) + "#list"
}

func TestSuiteOfLists(t *testing.T) {
	for _, unsupported := range []string{"", "etag", "range"} {
		t.Run("without "+unsupported, func(t *testing.T) {
			var last *server
			var contentByPath map[string]string
			sourcetest.Run(t, sourcetest.Harness{
				New: func(t *testing.T, files map[string]string) source.Source {
					last, contentByPath = startServer(t), files
					last.unsupported = unsupported
					return last.open(t, last.list(files))
				},
				Replace: func(_ *testing.T, path, content string) {
					last.mu.Lock()
					defer last.mu.Unlock()
					for p, c := range last.files {
						if c == contentByPath[path] {
							last.files[p] = content
						}
					}
					if unsupported == "etag" { // Last-Modified has whole seconds
						last.unsupported = "modified"
						last.intercept = func(w http.ResponseWriter, _ *http.Request) bool {
							w.Header().Set("Last-Modified", "Mon, 02 Jan 2023 15:04:05 GMT")
							w.Header().Set("ETag", "")
							return false
						}
					}
				},
				AnyBytes: true,
			})
		})
	}
}

func buildTar(t *testing.T, files map[string]string) string {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for name, content := range files {
		if err := w.WriteHeader(&tar.Header{Name: name, Typeflag: tar.TypeReg, Mode: 0o644, Size: int64(len(content))}); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(w, content); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func TestSuiteOfArchives(t *testing.T) {
	sourcetest.Run(t, sourcetest.Harness{New: func(t *testing.T, files map[string]string) source.Source {
		s := startServer(t)
		return s.open(t, s.put("all.tar", buildTar(t, files))+"#unpack")
	}, AnyBytes: true})
}

func readFile(t *testing.T, src source.Source, path, identity string) (string, error) {
	t.Helper()
	f, err := src.Open(t.Context(), path, identity)
	if err != nil {
		return "", err
	}
	defer f.Close()
	b, err := io.ReadAll(f)
	return string(b), errors.Join(err, f.Check())
}

func TestOneFile(t *testing.T) {
	s := startServer(t)
	const data = "0123456789"
	u := s.put("d/a b.txt", data)
	sum := sha256.Sum256([]byte(data))
	for fragment, want := range map[string]string{"": "a b.txt", "#name=x": "x", "#sha256=" + hex.EncodeToString(sum[:]): "a b.txt",
		"#name=y%2Fz": ""} {
		src, err := opener(t, s.host())(u + fragment)
		if want == "" {
			if sheaf.ClassOf(err) != sheaf.Invalid {
				t.Errorf("%s: got %v, want Invalid", fragment, err)
			}
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		all := sourcetest.List(t, src, source.Scope{})
		if len(all) != 1 || all[0].Path != want || all[0].Size != 10 ||
			strings.HasPrefix(all[0].Tag, "sha256:") != strings.Contains(fragment, "sha256") {
			t.Errorf("%s: got %+v, want %s with 10 bytes", fragment, all, want)
		}
		if got, err := readFile(t, src, want, all[0].Identity()); err != nil || got != data {
			t.Errorf("%s: got %q, %v, want %q", fragment, got, err, data)
		}
		if _, err := readFile(t, src, "other", ""); sheaf.ClassOf(err) != sheaf.NotFound {
			t.Errorf("another file: got %v, want NotFound", err)
		}
	}
	src := s.open(t, u+"#sha256="+strings.Repeat("ab", 32))
	if _, err := readFile(t, src, "a b.txt", ""); sheaf.ClassOf(err) != sheaf.Invalid ||
		!strings.Contains(err.Error(), hex.EncodeToString(sum[:])) {
		t.Errorf("another digest: got %v, want Invalid with the real digest", err)
	}
}

func TestInvalidURLs(t *testing.T) {
	s := startServer(t)
	s.put("a", "x")
	s.put("lists/words", s.URL+"/a b c")
	s.put("lists/twice", s.URL+"/a\n/a")
	s.put("lists/climbs", s.URL+"/a ../a")
	s.put("lists/elsewhere", "https://example.org/a")
	s.put("lists/plain", "http://127.0.0.1/a")
	s.put("lists/nested", "/lists/words#list")
	s.put("lists/long", strings.Repeat("#", maxListBytes+1))
	s.put("climbs.tar", buildTar(t, map[string]string{"../../x": "y"}))
	for url, want := range map[string]struct {
		class    sheaf.Class
		wantText string
	}{
		s.URL + "/nothing":              {sheaf.NotFound, "404"},
		s.URL + "/":                     {sheaf.Invalid, "#name="},
		s.URL + "/a#list&unpack":        {sheaf.Invalid, "both a list and an archive"},
		s.URL + "/a#other":              {sheaf.Invalid, `"other"`},
		s.URL + "/a#sha256=12":          {sheaf.Invalid, "malformed digest"},
		s.URL + "/a#unpack":             {sheaf.Invalid, "not an archive"},
		s.URL + "/climbs.tar#unpack":    {sheaf.Invalid, `"../../x"`},
		s.URL + "/lists/words#list":     {sheaf.Invalid, "line 1"},
		s.URL + "/lists/twice#list":     {sheaf.Invalid, `line 2`},
		s.URL + "/lists/climbs#list":    {sheaf.Invalid, `"../a"`},
		s.URL + "/lists/elsewhere#list": {sheaf.Denied, "example.org"},
		s.URL + "/lists/plain#list":     {sheaf.Invalid, "not an https"},
		s.URL + "/lists/nested#list":    {sheaf.Invalid, "list or an archive"},
		s.URL + "/lists/long#list":      {sheaf.TooLarge, "too long"},
		"https://user:pw@127.0.0.1/a":   {sheaf.Invalid, "password"},
		"https://other.example/a":       {sheaf.Denied, `https "other.example"`},
		"https://127.0.0.1:1/a":         {sheaf.Unavailable, "refused"},
	} {
		src, err := opener(t, s.host())(url)
		if err == nil {
			err = src.List(t.Context(), source.Scope{}, func([]sheaf.Entry) error { return nil })
		}
		var sheafErr *sheaf.Error
		if !errors.As(err, &sheafErr) || sheafErr.Class != want.class || !strings.Contains(err.Error()+sheafErr.Hint, want.wantText) {
			t.Errorf("%s: %v, want it %s and to contain %q", url, err, want.class, want.wantText)
		}
		if err != nil && strings.Contains(err.Error(), "pw") {
			t.Errorf("%s: got the password in the error, want it redacted", url)
		}
	}
	s.unsupported = "etag modified"
	if err := s.open(t, s.URL+"/a").List(t.Context(), source.Scope{}, func([]sheaf.Entry) error {
		return nil
	}); sheaf.ClassOf(err) != sheaf.Invalid {
		t.Errorf("without %s: got %v, want Invalid", s.unsupported, err)
	}
	s.unsupported = ""
	other := s.host()
	other.CAs = nil
	src, err := opener(t, other)(s.URL + "/a")
	if err == nil {
		err = src.List(t.Context(), source.Scope{}, func([]sheaf.Entry) error { return nil })
	}
	if err == nil || !strings.Contains(err.Error(), "certificate") {
		t.Errorf("a certificate that nobody vouches for: got %v, want an error with %q", err, "certificate")
	}
}

// TestInterruptedTransfers checks that an interrupted transfer resumes where it stopped, and only from the same file.
func TestInterruptedTransfers(t *testing.T) {
	for _, unsupported := range []string{"", "range", "etag"} {
		s := startServer(t)
		s.unsupported = unsupported
		data := strings.Repeat("0123456789abcdef", 32<<10)
		u := s.put("big", data)
		src := s.open(t, u)
		f, err := src.Open(t.Context(), "big", "")
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		var n atomic.Int32
		s.mu.Lock()
		s.intercept = func(w http.ResponseWriter, r *http.Request) bool {
			switch n.Add(1) % 3 {
			case 0:
				w.WriteHeader(http.StatusServiceUnavailable)
				return true
			case 1:
				truncateResponse(s, w, r)
				return true
			}
			return false
		}
		s.mu.Unlock()
		if got, err := io.ReadAll(f); err != nil || string(got) != data {
			t.Errorf("without %s: got %d of %d bytes, %v, want all", unsupported, len(got), len(data), err)
		}
		part := make([]byte, 300_000)
		if n, err := f.ReadAt(part, 5); err != nil || string(part[:n]) != data[5:300_005] {
			t.Errorf("without %s: got %d bytes at offset 5, %v, want 300,000", unsupported, n, err)
		}
		s.mu.Lock()
		s.intercept = nil
		s.mu.Unlock()
		s.put("big", strings.ToUpper(data)+"!")
		if err := f.Check(); !errors.Is(err, source.ErrChanged) {
			t.Errorf("without %s: a file that was replaced: got %v, want source.ErrChanged", unsupported, err)
		}
		if _, err := f.ReadAt(part, 5); !errors.Is(err, source.ErrChanged) {
			t.Errorf("without %s, reading a replaced file: got %v, want source.ErrChanged", unsupported, err)
		}
	}
}

// truncateResponse breaks off the response after 100,000 bytes.
func truncateResponse(s *server, w http.ResponseWriter, r *http.Request) {
	rec := httptest.NewRecorder()
	s.mu.Lock()
	intercept := s.intercept
	s.intercept = nil
	s.mu.Unlock()
	s.ServeHTTP(rec, r)
	s.mu.Lock()
	s.intercept = intercept
	s.mu.Unlock()
	for k, v := range rec.Header() {
		w.Header()[k] = v
	}
	w.WriteHeader(rec.Code)
	_, _ = w.Write(rec.Body.Bytes()[:min(rec.Body.Len(), 100_000)])
	if rec.Body.Len() > 100_000 {
		panic(http.ErrAbortHandler)
	}
}

func TestCancel(t *testing.T) {
	s := startServer(t)
	u := s.put("big", strings.Repeat("x", 1<<20))
	ctx, cancel := context.WithCancel(t.Context())
	src := s.open(t, u)
	f, err := src.Open(ctx, "big", "")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.Read(make([]byte, 10)); err != nil {
		t.Fatal(err)
	}
	cancel()
	if _, err := io.ReadAll(f); !errors.Is(err, context.Canceled) {
		t.Errorf("read: got %v, want context.Canceled", err)
	}
	if err := src.List(ctx, source.Scope{}, func([]sheaf.Entry) error { return nil }); !errors.Is(err, context.Canceled) {
		t.Errorf("list: got %v, want context.Canceled", err)
	}
}

// TestRedirects checks that each redirect is checked like a new request, and that headers go only to the hosts they
// are configured for.
func TestRedirects(t *testing.T) {
	s, storage := startServer(t), startServer(t)
	storage.put("a", "content")
	var authHeaders sync.Map
	storage.intercept = func(_ http.ResponseWriter, r *http.Request) bool {
		authHeaders.Store("storage", r.Header.Get("Authorization"))
		return false
	}
	to := map[string]string{
		"/there":      strings.Replace(storage.URL, "127.0.0.1", "localhost", 1) + "/a?signature=secret",
		"/loop":       "/loop",
		"/plain":      "http://127.0.0.1/a",
		"/file":       "file:///etc/passwd",
		"/link-local": "https://169.254.7.7/private/",
		"/mapped":     "https://[::ffff:169.254.7.7]/",
		"/nowhere":    "",
	}
	s.intercept = func(w http.ResponseWriter, r *http.Request) bool {
		authHeaders.Store("server", r.Header.Get("Authorization"))
		w.Header().Set("Location", to[r.URL.Path])
		if to[r.URL.Path] == "" {
			w.Header().Del("Location")
		}
		w.WriteHeader(http.StatusFound)
		return true
	}
	primary, secondary := s.host(), storage.host()
	primary.Headers = map[string]string{"Authorization": "Bearer secret"}
	secondary.Pattern = "localhost"
	secondary.CAs = append(secondary.CAs, primary.CAs...)
	anyHost := Host{Pattern: "*", Private: true}
	for path, want := range map[string]struct {
		class    sheaf.Class
		wantText string
	}{
		"/loop": {sheaf.Invalid, "too often"}, "/plain": {sheaf.Denied, "not https"}, "/file": {sheaf.Denied, "not https"},
		"/link-local": {sheaf.Denied, "169.254.7.7"}, "/mapped": {sheaf.Denied, "169.254.7.7"}, "/nowhere": {sheaf.Invalid, "302"},
	} {
		src, err := opener(t, primary, secondary, anyHost)(s.URL + path)
		if err != nil {
			t.Fatal(err)
		}
		err = src.List(t.Context(), source.Scope{}, func([]sheaf.Entry) error { return nil })
		if sheaf.ClassOf(err) != want.class || !strings.Contains(err.Error(), want.wantText) {
			t.Errorf("%s: %v, want it %s and to contain %q", path, err, want.class, want.wantText)
		}
	}
	// The storage's certificate is for example.com and 127.0.0.1, so the name does not match. The error must not show
	// the signature.
	src, err := opener(t, primary, secondary)(s.URL + "/there")
	if err != nil {
		t.Fatal(err)
	}
	err = src.List(t.Context(), source.Scope{}, func([]sheaf.Entry) error { return nil })
	if err == nil || strings.Contains(err.Error(), "signature=secret") {
		t.Errorf("certificate for another name: got %v, want an error without the signature", err)
	}
	to["/there"] = storage.URL + "/a"
	src, err = opener(t, Host{Pattern: "127.0.0.1", Private: true, CAs: primary.CAs, Headers: primary.Headers})(s.URL + "/there")
	if err != nil {
		t.Fatal(err)
	}
	if got, err := readFile(t, src, "there", ""); err != nil || got != "content" {
		t.Errorf("after a redirect: got %q, %v, want content", got, err)
	}
	if v, _ := authHeaders.Load("server"); v != "Bearer secret" {
		t.Errorf("got Authorization %q, want the configured one", v)
	}
}

func TestPrivateAddressesNeedOptIn(t *testing.T) {
	s := startServer(t)
	u := s.put("a", "x")
	h := s.host()
	h.Private = false
	src, err := opener(t, h)(u)
	if err != nil {
		t.Fatal(err)
	}
	if err := src.List(t.Context(), source.Scope{}, func([]sheaf.Entry) error { return nil }); sheaf.ClassOf(err) != sheaf.Denied ||
		!strings.Contains(err.Error(), "private") {
		t.Errorf("got %v, want Denied with %q", err, "private")
	}
	if n := s.requests.Load(); n != 0 {
		t.Errorf("got %d requests, want 0", n)
	}
}

func TestUnpackedOnce(t *testing.T) {
	s := startServer(t)
	u := s.put("all.tar", buildTar(t, map[string]string{"a": "x", "d/b": "y"})) + "#unpack"
	open := opener(t, s.host())
	var bodies atomic.Int64
	s.intercept = func(_ http.ResponseWriter, r *http.Request) bool {
		if r.Header.Get("Range") != "bytes=0-0" {
			bodies.Add(1)
		}
		return false
	}
	for range 3 {
		src, err := open(u)
		if err != nil {
			t.Fatal(err)
		}
		if got := sourcetest.Paths(sourcetest.List(t, src, source.Scope{})); !slices.Equal(got, []string{"a", "d/", "d/b"}) {
			t.Errorf("got %q, want a, d/ and d/b", got)
		}
		f, err := src.Open(t.Context(), "d/b", "")
		if err != nil {
			t.Fatal(err)
		}
		src.Close()
		if b, err := io.ReadAll(f); err != nil || string(b) != "y" {
			t.Errorf("file that stays open: got %q, %v, want y", b, err)
		}
		f.Close()
	}
	if n := bodies.Load(); n != 1 {
		t.Errorf("got %d downloads, want 1", n)
	}
}
