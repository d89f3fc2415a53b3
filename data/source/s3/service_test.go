package s3

import (
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/johannesboyne/gofakes3"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/sourcetest"
	"github.com/sheaf-run/agent/sheaf"
)

// quirkyService is an S3 service with the listing quirks of some real ones.
type quirkyService struct {
	*service
	order    func(a, b string) int // of keys
	skips    func(a, b string) int // compares a key with start-after
	ignores  string                // the parameter of listings that it ignores
	requests atomic.Int32
}

// newQuirkyService returns a lister in front of a new service.
func newQuirkyService(t *testing.T) *quirkyService {
	t.Helper()
	l := &quirkyService{service: startService(t), order: strings.Compare, skips: strings.Compare}
	respond := func(w http.ResponseWriter, r *http.Request) bool {
		if !r.URL.Query().Has("list-type") {
			return false
		}
		l.requests.Add(1)
		if err := l.list(w, r.URL.Query()); err != nil {
			t.Log(err) // the client has closed the connection
		}
		return true
	}
	l.fail.Store(&respond)
	return l
}

func (l *quirkyService) list(w io.Writer, q url.Values) error {
	prefix := gofakes3.Prefix{HasPrefix: true, Prefix: q.Get("prefix")}
	found, err := l.backend.ListBucket("data", &prefix, gofakes3.ListBucketPage{})
	if err != nil {
		return err
	}
	all := found.Contents
	slices.SortFunc(all, func(a, b *gofakes3.Content) int { return l.order(a.Key, b.Key) })
	q.Del(l.ignores)
	all = slices.DeleteFunc(all, func(c *gofakes3.Content) bool { return l.skips(c.Key, q.Get("start-after")) <= 0 })
	from, _ := strconv.Atoi(cmp.Or(q.Get("continuation-token"), "0"))
	limit, err := strconv.Atoi(q.Get("max-keys"))
	if err != nil {
		return err
	}
	type object struct {
		Key, LastModified, ETag string
		Size                    int64
	}
	result := struct {
		XMLName                             xml.Name `xml:"ListBucketResult"`
		Name, Prefix, NextContinuationToken string
		IsTruncated                         bool
		Contents                            []object
	}{Name: "data", Prefix: q.Get("prefix")}
	to := min(from+limit, len(all))
	for _, c := range all[from:to] {
		result.Contents = append(result.Contents, object{c.Key, "2026-01-02T03:04:05Z", c.ETag, c.Size})
	}
	if to < len(all) {
		result.IsTruncated, result.NextContinuationToken = true, strconv.Itoa(to)
	}
	return xml.NewEncoder(w).Encode(result)
}

// nonBytewiseOrder returns an order of keys other than bytewise.
func nonBytewiseOrder() func(a, b string) int {
	seed := maphash.MakeSeed()
	return func(a, b string) int { return cmp.Compare(maphash.String(seed, a), maphash.String(seed, b)) }
}

// TestUnsorted checks a service that lists unsorted.
func TestUnsorted(t *testing.T) {
	sourcetest.Run(t, sourcetest.Harness{New: func(t *testing.T, files map[string]string) source.Source {
		l := newQuirkyService(t)
		l.order = nonBytewiseOrder()
		for name, content := range files {
			l.put(t, "in/"+name, content)
		}
		return mustOpen(t, l.service, "s3://data/in/")
	}})
}

// TestLateUnsorted: if the order breaks after entries were passed on, the listing continues, unless the late key belongs among those. The
// next listing is sorted in any case.
func TestLateUnsorted(t *testing.T) {
	for late, continues := range map[string]bool{"1200": true, "0200": false} {
		l := newQuirkyService(t)
		for i := range 2500 {
			l.put(t, fmt.Sprintf("%04d", i), "")
		}
		l.order = func(a, b string) int {
			return cmp.Or(cmp.Compare(strings.Count(a, late), strings.Count(b, late)), strings.Compare(a, b))
		}
		src := mustOpen(t, l.service, "s3://data/")
		if !continues {
			err := src.List(t.Context(), source.Scope{}, func([]sheaf.Entry) error { return nil })
			if err == nil || sheaf.ClassOf(err) != sheaf.Unavailable {
				t.Errorf("%s comes last: got %v, want Unavailable", late, err)
			}
		}
		if all := sourcetest.Paths(sourcetest.List(t, src, source.Scope{})); len(all) != 2500 || !slices.IsSorted(all) {
			t.Errorf("%s comes last: got %d objects, sorted %t, want 2500 in order", late, len(all), slices.IsSorted(all))
		}
	}
}

// TestOrderByDirectory: on SeaweedFS, skipping the directory train/ also skipped train.csv.
func TestOrderByDirectory(t *testing.T) {
	l := newQuirkyService(t)
	l.order = func(a, b string) int { return slices.Compare(strings.Split(a, "/"), strings.Split(b, "/")) }
	l.skips = l.order
	for i := range 1100 {
		l.put(t, fmt.Sprintf("train/%d", i), "")
	}
	l.put(t, "train.csv", "")
	l.put(t, "val.csv", "")
	entries := sourcetest.List(t, mustOpen(t, l.service, "s3://data/"), source.Scope{Descend: func(string) bool { return false }})
	if got := sourcetest.Paths(entries); len(got) != 3 || got[1] != "train.csv" {
		t.Errorf("got %q, want train, train.csv and val.csv", got)
	}
}

// TestStartAfterIgnored checks that listing ends on a service that ignores start-after.
func TestStartAfterIgnored(t *testing.T) {
	l := newQuirkyService(t)
	l.ignores = "start-after"
	for i := range 1100 {
		l.put(t, fmt.Sprintf("a/%04d", i), "")
		l.put(t, fmt.Sprintf("b/%04d", i), "")
	}
	l.put(t, "c", "")
	scope := source.Scope{Descend: func(dir string) bool { return dir == "b" }}
	all := sourcetest.Paths(sourcetest.List(t, mustOpen(t, l.service, "s3://data/"), scope))
	if len(all) != 1103 || all[0] != "a/" || all[1102] != "c" {
		t.Errorf("got %d entries from %q to %q, want 1103 from a/ to c", len(all), all[0], all[len(all)-1])
	}
	if n := l.requests.Load(); n > 6 {
		t.Errorf("got %d requests for three pages, want at most 6", n)
	}
}

// TestRepeatedPage checks that listing fails on a service that repeats its first page forever.
func TestRepeatedPage(t *testing.T) {
	l := newQuirkyService(t)
	l.ignores = "continuation-token"
	l.order = nonBytewiseOrder()
	for i := range 1100 {
		l.put(t, strconv.Itoa(i), "")
	}
	err := mustOpen(t, l.service, "s3://data/").List(t.Context(), source.Scope{}, func([]sheaf.Entry) error { return nil })
	if sheaf.ClassOf(err) != sheaf.Invalid || !strings.Contains(err.Error(), "repeats") {
		t.Errorf("got %v, want Invalid for a repeated listing", err)
	}
}

// TestRangesIgnored checks responses that contain more than the requested range.
func TestRangesIgnored(t *testing.T) {
	for name, respond := range map[string]func(w http.ResponseWriter, r *http.Request) bool{
		"whole": func(_ http.ResponseWriter, r *http.Request) bool { r.Header.Del("Range"); return false },
		"more": func(_ http.ResponseWriter, r *http.Request) bool { // as proxies do that fetch whole blocks
			from, to := 0, 0
			if n, _ := fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-%d", &from, &to); n == 2 {
				r.Header.Set("Range", fmt.Sprintf("bytes=%d-%d", from&^3, to|3))
			}
			return false
		},
	} {
		t.Run(name, func(t *testing.T) {
			sourcetest.Run(t, sourcetest.Harness{New: func(t *testing.T, files map[string]string) source.Source {
				s := startService(t)
				for name, content := range files {
					s.put(t, "in/"+name, content)
				}
				s.fail.Store(&respond)
				return mustOpen(t, s, "s3://data/in/")
			}})
		})
	}
}

// TestStoredCompressed checks objects stored with Content-Encoding: gzip, which Google Cloud Storage decompresses unless
// told otherwise.
func TestStoredCompressed(t *testing.T) {
	s := startService(t)
	s.put(t, "a.csv", "\x1f\x8b packed")
	unpack := func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path != "/data/a.csv" || strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
			return false
		}
		w.Header().Set("ETag", `"of-what-is-unpacked"`)
		w.Header().Set("Last-Modified", "Mon, 02 Jan 2006 15:04:05 GMT")
		w.(http.Flusher).Flush() // sends the response without a length
		_, _ = io.WriteString(w, "unpacked")
		return true
	}
	s.fail.Store(&unpack)
	src, err := Opener([]Bucket{{
		Pattern: "*", Endpoint: "http://storage.googleapis.com", Region: "auto", PathStyle: true, Anonymous: true,
		Transport: &http.Transport{DisableCompression: true, DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, network, s.Listener.Addr().String())
		}},
	}})("s3://data/")
	if err != nil {
		t.Fatal(err)
	}
	listed := listIdentities(t, src)
	checkContent(t, src, "a.csv", listed["a.csv"], "\x1f\x8b packed")
}

// TestErrorHints checks that errors distinguish an archived object, a wrong clock and a wrong region from wrong credentials,
// although responses to HEAD requests contain no reason.
func TestErrorHints(t *testing.T) {
	s := startService(t)
	s.put(t, "in/a", "content")
	for _, c := range []struct {
		status int
		body   string // of the error
		class  sheaf.Class
		hint   string
	}{
		{http.StatusForbidden, "<Code>RequestTimeTooSkewed</Code>", sheaf.Denied, "clock"},
		{http.StatusBadRequest, "<Code>AuthorizationHeaderMalformed</Code><Region>eu-central-1</Region>", sheaf.Invalid,
			`region = "eu-central-1"`},
		{http.StatusMovedPermanently, "<Code>PermanentRedirect</Code>", sheaf.Invalid, "region"},
		{http.StatusForbidden, "<Code>InvalidAccessKeyId</Code>", sheaf.Denied, "access key"},
		{http.StatusForbidden, "<Code>SignatureDoesNotMatch</Code>", sheaf.Denied, "secret key"},
		{http.StatusBadRequest, "<Code>TokenRefreshRequired</Code>", sheaf.Denied, "expired"},
		{http.StatusForbidden, "<Code>AccessDenied</Code><Message>User: x is not authorized to perform: kms:Decrypt on it</Message>",
			sheaf.Denied, "kms:Decrypt"},
		{http.StatusForbidden, "<Code>AccessDenied</Code><Message>x does not have storage.objects.get access to it.</Message>",
			sheaf.Denied, "storage.objects.get"},
		{http.StatusForbidden, "<Code>AccessDenied</Code>", sheaf.Denied, "s3:GetObject"},
	} {
		reject := func(w http.ResponseWriter, r *http.Request) bool {
			w.WriteHeader(c.status)
			if r.Method != http.MethodHead {
				_, _ = io.WriteString(w, "<Error>"+c.body+"</Error>")
			}
			return true
		}
		s.fail.Store(&reject)
		_, err := s.open("s3://data/in/a")
		if sheafErr, ok := errors.AsType[*sheaf.Error](err); !ok || sheafErr.Class != c.class || !strings.Contains(sheafErr.Hint, c.hint) {
			t.Errorf("%s: got %v (%+v), want %s with the hint %q", c.body, err, sheafErr, c.class, c.hint)
		}
	}
	archived := func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method != http.MethodGet {
			return false
		}
		w.WriteHeader(http.StatusForbidden)
		_, _ = io.WriteString(w, "<Error><Code>InvalidObjectState</Code><StorageClass>DEEP_ARCHIVE</StorageClass></Error>")
		return true
	}
	s.fail.Store(&archived)
	f, err := mustOpen(t, s, "s3://data/in/").Open(t.Context(), "a", "")
	if err != nil {
		t.Fatal(err)
	}
	_, err = io.ReadAll(f)
	if sheafErr, ok := errors.AsType[*sheaf.Error](err); !ok || sheafErr.Class != sheaf.Invalid ||
		!strings.Contains(err.Error(), "must be restored") {
		t.Errorf("archived object: got %v (%+v), want Invalid with the need to restore it", err, sheafErr)
	}
}

// urlRecorder records the URL of a request and returns an empty listing.
type urlRecorder struct{ url string }

func (a *urlRecorder) RoundTrip(r *http.Request) (*http.Response, error) {
	a.url = r.URL.String()
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Body: io.NopCloser(strings.NewReader("<ListBucketResult/>"))},
		nil
}

// TestDotsInNames checks that a bucket with dots in its name is addressed by path, since Amazon's certificate does
// not cover it as a host name.
func TestDotsInNames(t *testing.T) {
	for bucket, c := range map[string]struct{ endpoint, want string }{
		"logs":         {"https://s3.amazonaws.com", "https://logs.s3."},
		"logs.example": {"https://s3.amazonaws.com", "/logs.example/"},
		"logs.plain":   {"http://s3.example.org", "http://logs.plain.s3.example.org/"},
	} {
		var a urlRecorder
		src, err := Opener([]Bucket{{Pattern: "*", Endpoint: c.endpoint, Region: "eu-central-1", Anonymous: true, Transport: &a}})("s3://" +
			bucket + "/")
		if err != nil {
			t.Fatal(err)
		}
		if err := src.List(t.Context(), source.Scope{}, func([]sheaf.Entry) error { return nil }); err != nil {
			t.Error(err)
		}
		if !strings.Contains(a.url, c.want) {
			t.Errorf("%s at %s: got the URL %s, want %s", bucket, c.endpoint, a.url, c.want)
		}
	}
}
