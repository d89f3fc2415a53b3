package publish_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/sheaf-run/agent/data/publish"
	"github.com/sheaf-run/agent/data/source/s3"
	"github.com/sheaf-run/agent/sheaf"
)

// strictBucket returns a destination in a bucket of a service that rejects requests for which reject returns an S3 error code. If
// google is true, the service has the host name of Google's.
func strictBucket(t *testing.T, prefix string, google bool, reject func(*http.Request) string) (publish.Destination, *minio.Client) {
	t.Helper()
	backend := s3mem.New()
	must(t, backend.CreateBucket("out"))
	inner := gofakes3.New(backend).Server()
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		code := reject(r)
		switch {
		case code == "":
			inner.ServeHTTP(w, r)
			return
		case r.URL.Query().Has("delete"): // the response has a result for each object
			_, _ = fmt.Fprintf(w, `<DeleteResult><Error><Key>x</Key><Code>%s</Code><Message>Access Denied</Message></Error></DeleteResult>`,
				code)
			return
		case code == minio.AccessDenied:
			w.WriteHeader(http.StatusForbidden)
		default:
			w.WriteHeader(http.StatusBadRequest)
		}
		_, _ = fmt.Fprintf(w, `<Error><Code>%s</Code><Message>refused</Message></Error>`, code)
	}))
	t.Cleanup(service.Close)
	b := s3.Bucket{Pattern: "out", Endpoint: service.URL, Region: "us-east-1", PathStyle: true,
		Credentials: credentials.NewStaticV4("key", "secret", ""), Writable: true}
	if google {
		b.Endpoint = "http://storage.googleapis.com"
		b.Transport = &http.Transport{DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, network, service.Listener.Addr().String())
		}}
	}
	p, err := publish.Config{Buckets: []s3.Bucket{b}}.Open("s3://out/" + prefix)
	must(t, err)
	client, _, err := s3.Writable([]s3.Bucket{b}, "s3://out/")
	must(t, err)
	return p, client.Client
}

// TestLargeObjectAtGoogle checks that large objects are uploaded to Google in parts, not buffered whole in memory.
func TestLargeObjectAtGoogle(t *testing.T) {
	const size, part = 40 << 20, 8 << 20
	p, client := strictBucket(t, "", true, func(r *http.Request) string {
		if r.ContentLength > part {
			t.Errorf("got a request of %d bytes, want at most one part", r.ContentLength)
		}
		return ""
	})
	must(t, p.Put(t.Context(), publish.Object{Name: "large", Size: size}, func() (io.ReadCloser, error) {
		return io.NopCloser(io.LimitReader(zeros{}, size)), nil
	}))
	if o, err := client.StatObject(t.Context(), "out", "large", minio.StatObjectOptions{}); err != nil || o.Size != size {
		t.Errorf("got %d bytes (%v), want the whole object", o.Size, err)
	}
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { clear(p); return len(p), nil }

// TestObjectLock checks that uploads have checksums, which a bucket with Object Lock requires.
func TestObjectLock(t *testing.T) {
	p, client := strictBucket(t, "", false, func(r *http.Request) string {
		if r.Method == http.MethodPut && r.Header.Get("Content-Md5") == "" {
			return "InvalidRequest"
		}
		return ""
	})
	r := fullResult()
	must(t, put(t.Context(), p, r.input(t, 1)))
	must(t, publish.Finish(t.Context(), p, "r", 1, "digest1"))
	r.check(t, objects(t, client, ""), 1)
}

// action returns the permission that S3 requires for a request.
func action(r *http.Request) string {
	q := r.URL.Query()
	object := strings.Count(strings.Trim(r.URL.Path, "/"), "/") > 0
	switch {
	case q.Has("delete"):
		return "s3:DeleteObject"
	case q.Has("uploads") && !object:
		return "s3:ListBucketMultipartUploads"
	case r.Method == http.MethodDelete && q.Has("uploadId"):
		return "s3:AbortMultipartUpload"
	case r.Method == http.MethodPut, r.Method == http.MethodPost:
		return "s3:PutObject"
	case object:
		return "s3:GetObject"
	}
	return "s3:ListBucket"
}

// TestPermissions checks that the documented permissions are sufficient, and that errors name a missing one.
func TestPermissions(t *testing.T) {
	docs, err := os.ReadFile("../../docs/agent.md")
	must(t, err)
	permissions := []string{"s3:GetObject", "s3:PutObject", "s3:ListBucket", "s3:DeleteObject", "s3:ListBucketMultipartUploads",
		"s3:AbortMultipartUpload"}
	for _, missing := range append(permissions, "") {
		if !strings.Contains(string(docs), "`"+missing) {
			t.Errorf("docs/agent.md does not name %s", missing)
		}
		denied := false
		p, client := strictBucket(t, "", false, func(r *http.Request) string {
			if got := action(r); denied && got == missing {
				return minio.AccessDenied
			}
			return ""
		})
		// A killed attempt left an object and an unfinished upload.
		must(t, p.Put(t.Context(), publish.Object{Name: "r/1/outputs/o/half", Size: 1}, func() (io.ReadCloser, error) {
			return io.NopCloser(strings.NewReader("x")), nil
		}))
		_, err := minio.Core{Client: client}.NewMultipartUpload(t.Context(), "out", "r/1/outputs/o/huge", minio.PutObjectOptions{})
		must(t, err)
		denied = true
		r := &result{}
		r.add(sheaf.File{Path: "a"}, "a")
		err = put(t.Context(), p, r.input(t, 2))
		if err == nil {
			err = publish.Finish(t.Context(), p, "r", 2, "digest2")
		}
		var sheafErr *sheaf.Error
		switch {
		case missing == "":
			must(t, err)
		case sheaf.ClassOf(err) != sheaf.Denied || !errors.As(err, &sheafErr) || !strings.Contains(sheafErr.Hint, missing+" "):
			t.Errorf("without %s: got %v (%+v), want a denial that names it", missing, err, sheafErr)
		}
	}
}

// TestLongNames checks that the prefix counts towards the service's limit for object names.
func TestLongNames(t *testing.T) {
	prefix := strings.Repeat("p", 700) + "/"
	p, client := strictBucket(t, prefix, false, func(r *http.Request) string {
		if len(strings.TrimPrefix(r.URL.Path, "/out/")) > 1024 {
			return "KeyTooLongError"
		}
		return ""
	})
	r := &result{}
	r.add(sheaf.File{Path: strings.Repeat("directory/", 40) + "x"}, "long")
	r.add(sheaf.File{Path: "short"}, "short")
	must(t, put(t.Context(), p, r.input(t, 1)))
	must(t, publish.Finish(t.Context(), p, "r", 1, "digest1"))
	r.check(t, objects(t, client, prefix), 1)
}
