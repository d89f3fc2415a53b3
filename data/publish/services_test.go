package publish_test

import (
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/sheaf-run/agent/data/publish"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/s3"
	"github.com/sheaf-run/agent/data/source/sourcetest"
	"github.com/sheaf-run/agent/sheaf"
)

// cloud is a transport to a mock with one bucket, whatever the host of a request. The mock verifies signatures.
type cloud struct{ *httptest.Server }

// RoundTrip implements http.RoundTripper.
func (c cloud) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Host, r.URL.Scheme, r.URL.Host = r.URL.Host, "http", c.Listener.Addr().String()
	return c.Client().Transport.RoundTrip(r)
}

// newCloud returns a bucket block for a mock. policy returns the status with which to reject a request, 0 to serve it,
// or http.StatusOK if it has responded itself.
func newCloud(t *testing.T, policy func(http.ResponseWriter, *http.Request) int) s3.Bucket {
	t.Helper()
	backend := s3mem.New()
	must(t, backend.CreateBucket("out"))
	inner := gofakes3.New(backend).Server()
	var mu sync.Mutex
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		status, code := http.StatusForbidden, "SignatureDoesNotMatch"
		if verifySignature(r) {
			status = policy(w, r)
			code = map[int]string{400: "InvalidArgument", 403: "AccessDenied", 412: "PreconditionFailed"}[status]
		}
		switch status {
		case 0:
			r.URL.Path, r.URL.RawPath = "/out"+r.URL.Path, ""
			inner.ServeHTTP(w, r)
		case http.StatusOK:
		default:
			_, _ = io.Copy(io.Discard, r.Body)
			w.WriteHeader(status)
			_, _ = fmt.Fprintf(w, "<Error><Code>%s</Code><Message>rejected</Message></Error>", code)
		}
	}))
	t.Cleanup(server.Close)
	return s3.Bucket{
		Pattern: "*", Region: "eu-west-1", Writable: true, Transport: cloud{server},
		Credentials: credentials.NewStaticV4("key", "key-secret", ""),
	}
}

var authorization = regexp.MustCompile(`^(AWS4|GOOG4)-HMAC-SHA256 Credential=([^/]+)/([^,]+), ?SignedHeaders=([^,]+), ?Signature=(\w+)$`)

// verifySignature verifies a signature of version 4, in Amazon's or Google's variant. The secret of KEY is KEY-secret.
func verifySignature(r *http.Request) bool {
	m := authorization.FindStringSubmatch(r.Header.Get("Authorization"))
	if m == nil {
		return false
	}
	variant, key, scope, names := m[1], m[2], m[3], strings.Split(m[4], ";")
	prefix := map[string]string{"AWS4": "x-amz-", "GOOG4": "x-goog-"}[variant]
	for name := range r.Header {
		name = strings.ToLower(name)
		extension := strings.HasPrefix(name, "x-amz-") || strings.HasPrefix(name, "x-goog-")
		if extension && (!strings.HasPrefix(name, prefix) || !slices.Contains(names, name)) {
			return false // it is unsigned, or of the other variant
		}
	}
	lines := []string{r.Method, r.URL.EscapedPath(), strings.ReplaceAll(r.URL.Query().Encode(), "+", "%20")}
	for _, name := range names {
		value := r.Header.Get(name)
		if name == "host" {
			value = r.Host
		}
		lines = append(lines, name+":"+value)
	}
	request := sha256.Sum256([]byte(strings.Join(append(lines, "", m[4], r.Header.Get(prefix+"content-sha256")), "\n")))
	sign := func(key []byte, text string) []byte {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(text))
		return mac.Sum(nil)
	}
	secret := []byte(variant + key + "-secret")
	for part := range strings.SplitSeq(scope, "/") {
		secret = sign(secret, part)
	}
	text := fmt.Sprintf("%s-HMAC-SHA256\n%s\n%s\n%x", variant, r.Header.Get(prefix+"date"), scope, request)
	return fmt.Sprintf("%x", sign(secret, text)) == m[5]
}

// upload publishes a result, and an object of the given size.
func upload(t *testing.T, b s3.Bucket, bucket string, size int64) error {
	t.Helper()
	p, err := publish.Config{Buckets: []s3.Bucket{b}}.Open("s3://" + bucket + "/")
	must(t, err)
	open := func() (io.ReadCloser, error) { return io.NopCloser(io.LimitReader(zeros{}, size)), nil }
	if err := p.Put(t.Context(), publish.Object{Name: "in/a b", Size: size}, open); err != nil {
		return err
	}
	if err := put(t.Context(), p, fullResult().input(t, 1)); err != nil {
		return err
	}
	return publish.Finish(t.Context(), p, "r", 1, "digest1")
}

// download lists and reads the object of upload.
func download(t *testing.T, b s3.Bucket, bucket string) error {
	t.Helper()
	src, err := s3.Opener([]s3.Bucket{b})("s3://" + bucket + "/in")
	if err != nil {
		return err
	}
	entries := sourcetest.List(t, src, source.Scope{})
	if len(entries) != 1 {
		return fmt.Errorf("got entries %v, want one", entries)
	}
	f, err := src.Open(t.Context(), entries[0].Path, entries[0].Tag)
	if err != nil {
		return err
	}
	_, err = io.ReadAll(f)
	return errors.Join(err, f.Close())
}

func wantDenied(t *testing.T, err error, hint string) {
	t.Helper()
	if e, ok := errors.AsType[*sheaf.Error](err); !ok || e.Class != sheaf.Denied || !strings.Contains(e.Hint, hint) {
		t.Errorf("got %v (%#v), want a denial with the hint %q", err, e, hint)
	}
}

// multipartSize is a size that needs a multipart upload.
const multipartSize = 16<<20 + 1

func TestRequesterPays(t *testing.T) {
	b := newCloud(t, func(_ http.ResponseWriter, r *http.Request) int {
		if r.Header.Get("X-Amz-Request-Payer") != "requester" {
			return http.StatusForbidden
		}
		return 0
	})
	wantDenied(t, download(t, b, "out"), "requester_pays = true")
	wantDenied(t, upload(t, b, "out", 1), "requester_pays = true")
	b.RequesterPays, b.Credentials = true, credentials.NewStaticV4("key", "key-secret", "token")
	must(t, upload(t, b, "out", multipartSize))
	must(t, download(t, b, "out"))
}

// TestEncryptionPolicy: a policy denies uploads without the header, and S3 rejects it in all other requests.
func TestEncryptionPolicy(t *testing.T) {
	for algorithm, key := range map[string]string{"AES256": "", "aws:kms": "alias/results"} {
		b := newCloud(t, func(_ http.ResponseWriter, r *http.Request) int {
			got := r.Header.Get("X-Amz-Server-Side-Encryption") + r.Header.Get("X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id")
			query := r.URL.Query()
			switch creates := r.Method == http.MethodPut && !query.Has("uploadId") || r.Method == http.MethodPost && query.Has("uploads"); {
			case creates && got != algorithm+key:
				return http.StatusForbidden
			case !creates && got != "":
				return http.StatusBadRequest
			}
			return 0
		})
		wantDenied(t, upload(t, b, "out", 1), "set server_side_encryption")
		b.Encryption = "aws:kms:dsse"
		wantDenied(t, upload(t, b, "out", 1), "kms_key_id")
		b.Encryption, b.KMSKey = algorithm, key
		must(t, upload(t, b, "out", multipartSize))
		must(t, download(t, b, "out"))
	}
}

// TestDirectoryBucket: S3 Express has a host per zone, signatures of its own, sessions, and no GetBucketLocation.
func TestDirectoryBucket(t *testing.T) {
	const bucket = "out--usw2-az1--x-s3"
	host := regexp.MustCompile(`^` + bucket + `\.s3express-usw2-az1\.(dualstack\.)?us-west-2\.amazonaws\.com$`)
	b := newCloud(t, func(w http.ResponseWriter, r *http.Request) int {
		auth, query, mode := r.Header.Get("Authorization"), r.URL.Query(), r.Header.Get("X-Amz-Create-Session-Mode")
		session := r.Header.Get("X-Amz-S3session-Token")
		switch {
		case !host.MatchString(r.Host) || !strings.Contains(auth, "/us-west-2/s3express/"),
			query.Has("location"), query.Has("start-after"):
			return http.StatusBadRequest
		case query.Has("session") && (strings.Contains(auth, "=key/") || strings.Contains(auth, "=reader/") && mode == "ReadOnly"):
			_, _ = fmt.Fprintf(w, `<CreateSessionResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><Credentials>
				<SessionToken>%s</SessionToken><Expiration>2100-01-01T00:00:00Z</Expiration>
				<AccessKeyId>session</AccessKeyId><SecretAccessKey>session-secret</SecretAccessKey>
				</Credentials></CreateSessionResult>`, mode)
			return http.StatusOK
		case session == "ReadWrite", session == "ReadOnly" && (r.Method == http.MethodGet || r.Method == http.MethodHead):
			return 0
		}
		return http.StatusForbidden
	})
	must(t, upload(t, b, bucket, 1)) // although the block has another region
	b.Region, b.Credentials = "", credentials.NewStaticV4("reader", "reader-secret", "token")
	must(t, download(t, b, bucket))
	wantDenied(t, upload(t, b, bucket, 1), "s3express:CreateSession")
	b.Credentials = credentials.NewStaticV4("nobody", "nobody-secret", "")
	wantDenied(t, download(t, b, bucket), "s3express:CreateSession")
}

// TestPreconditionsAtGoogle: Google Cloud Storage ignores If-Match and If-None-Match on a PUT, so a late attempt could
// replace the manifest of a newer one.
func TestPreconditionsAtGoogle(t *testing.T) {
	generation := 0
	b := newCloud(t, func(w http.ResponseWriter, r *http.Request) int {
		r.Header.Del("If-Match")
		r.Header.Del("If-None-Match")
		if want := r.Header.Get("X-Goog-If-Generation-Match"); want != "" && want != strconv.Itoa(generation) {
			return http.StatusPreconditionFailed
		}
		if r.Method == http.MethodPut {
			generation++
		}
		w.Header().Set("X-Goog-Generation", strconv.Itoa(generation))
		return 0
	})
	b.Endpoint, b.Region = "https://storage.googleapis.com", "auto"
	p, err := publish.Config{Buckets: []s3.Bucket{b}}.Open("s3://out/a b+é/")
	must(t, err)
	must(t, p.Replace(t.Context(), "manifest", []byte("first"), ""))
	_, first, err := p.Get(t.Context(), "manifest")
	must(t, err)
	must(t, p.Replace(t.Context(), "manifest", []byte("second"), first))
	for _, version := range []string{"", first} {
		if err := p.Replace(t.Context(), "manifest", []byte("late"), version); !errors.Is(err, publish.ErrVersionMismatch) {
			t.Errorf("replacing version %q: got %v, want %v", version, err, publish.ErrVersionMismatch)
		}
	}
	if got, _, err := p.Get(t.Context(), "manifest"); err != nil || string(got) != "second" {
		t.Errorf("got %q (%v), want the second", got, err)
	}
}
