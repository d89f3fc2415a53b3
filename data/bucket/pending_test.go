package bucket

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/sheaf-run/agent/data/source/s3"
	"github.com/sheaf-run/agent/e2e/rig/s3test"
	"github.com/sheaf-run/agent/sheaf"
)

func openService(t *testing.T) (*s3test.Service, *Prefix) {
	service := s3test.Start(t, "lake")
	return service, openEndpoint(t, service.URL.String())
}

func openEndpoint(t *testing.T, endpoint string) *Prefix {
	b, err := Open([]s3.Bucket{{Pattern: "*", Endpoint: endpoint, Region: "us-east-1", PathStyle: true, Writable: true,
		Credentials: credentials.NewStaticV4(s3test.Key, s3test.Secret, "")}}, "s3://lake/out")
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func textObject(name, content string) Object {
	open := func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(content)), nil }
	return Object{Name: name, Size: int64(len(content)), Open: open}
}

// TestSweepSparesOthers: the uploads of another run or program, and those that the caller wants, can be completed after a sweep.
func TestSweepSparesOthers(t *testing.T) {
	service, b := openService(t)
	began := time.Now()
	begin := func(run sheaf.RunID, name string) func() error {
		execution := sheaf.NewExecutionID(run, 0, 1)
		pending, err := b.Begin(t.Context(), textObject(name, string(run)), run, execution)
		if err != nil {
			t.Fatal(err)
		}
		return func() error {
			_, err := b.Complete(t.Context(), name, run, execution, pending)
			return err
		}
	}
	swept, shared, wanted := begin("dead", "a"), begin("dead", "shared"), begin("dead", "wanted")
	time.Sleep(1100 * time.Millisecond) // the service counts seconds
	live := begin("live", "shared")
	defer func(before time.Duration) { markerLifetime = before }(markerLifetime)
	markerLifetime = time.Since(began) + time.Second
	time.Sleep(markerLifetime + time.Second)
	for _, name := range []string{"a", "foreign", probeName} {
		if _, err := b.BeginProbe(t.Context(), name); err != nil {
			t.Fatal(err)
		}
	}
	if hasOthers, err := b.SweepUploads(t.Context(), "dead", func(name string) bool { return name != "wanted" }); err != nil || !hasOthers {
		t.Fatalf("got %v and others = %v, want one left", err, hasOthers)
	}
	if err := errors.Join(live(), wanted(), wanted()); err != nil { // the repetition is that after a lost reply
		t.Errorf("got %v, want the spared uploads completed", err)
	}
	for name, complete := range map[string]func() error{"a": swept, "shared": shared} {
		if err := complete(); err == nil || !ConcernsOneObject(err) {
			t.Errorf("%s: got %v, want an error about an aborted upload", name, err)
		}
	}
	if got, want := service.Objects(t, "lake/out/"), map[string]string{"shared": "live", "wanted": "dead"}; !maps.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := service.IncompleteUploads(t, "lake"); !slices.Equal(got, []string{"out/a", "out/foreign"}) {
		t.Errorf("got the uploads %q, want only the foreign ones", got)
	}
}

func TestCopyInPieces(t *testing.T) {
	service, b := openService(t)
	defer func(before int64) { maxCopyBytes = before }(maxCopyBytes)
	maxCopyBytes = 5 << 20
	content := strings.Repeat("0123456", 2<<20)
	etag, err := b.Put(t.Context(), textObject("part", content))
	if err != nil {
		t.Fatal(err)
	}
	size := int64(len(content))
	if b.Copy(t.Context(), "changed", Original{b, "part", "0123", size}) == nil {
		t.Error("got a copy of an object with another ETag, want an error")
	}
	err = b.Copy(t.Context(), "copy", Original{b, "part", etag, size})
	if err != nil || service.Objects(t, "lake/out/")["copy"] != content {
		t.Errorf("got %v or another content, want a copy", err)
	}
	if err := b.Copy(t.Context(), "other", Original{b, "missing", etag, size}); sheaf.ClassOf(err) != sheaf.NotFound {
		t.Errorf("a missing object: got %v, want NotFound", err)
	}
	if got := service.IncompleteUploads(t, "lake"); len(got) > 0 {
		t.Errorf("got the uploads %q, want none", got)
	}
}

// TestSweepAfterCancelledUpload: a part that is under way may outlast the abort of its upload.
func TestSweepAfterCancelledUpload(t *testing.T) {
	service, direct := openService(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	b := openEndpoint(t, service.Proxy(t, func(w http.ResponseWriter, r *http.Request) bool {
		switch {
		case r.Method == http.MethodPut:
			cancel()
			panic(http.ErrAbortHandler)
		case r.Method == http.MethodDelete && r.URL.Path == "/lake/out/a":
			w.WriteHeader(http.StatusNoContent)
			return true
		}
		return false
	}))
	if _, err := b.Begin(ctx, textObject("a", "text"), "run", sheaf.NewExecutionID("run", 0, 1)); err == nil {
		t.Fatal("got an upload, want it cancelled")
	}
	if _, err := direct.SweepUploads(t.Context(), "run", func(string) bool { return true }); err != nil {
		t.Fatal(err)
	}
	if got := service.IncompleteUploads(t, "lake"); len(got) > 0 {
		t.Errorf("got the uploads %q, want none", got)
	}
}

// TestCancelledBeforeReply: a node that thawed after the sweep of its run left an upload whose ID it had not learned.
func TestCancelledBeforeReply(t *testing.T) {
	for _, name := range []string{markerName("run", "a"), "a"} {
		service, direct := openService(t)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		b := openEndpoint(t, service.Proxy(t, func(w http.ResponseWriter, r *http.Request) bool {
			if !r.URL.Query().Has("uploads") || r.URL.Path != "/lake/out/"+name {
				return false
			}
			if _, err := direct.SweepUploads(t.Context(), "run", func(string) bool { return true }); err != nil {
				t.Error(err)
			}
			upload, err := direct.BeginProbe(t.Context(), name)
			if err != nil {
				t.Error(err)
			}
			cancel()
			time.Sleep(50 * time.Millisecond)
			fmt.Fprintf(w, "<InitiateMultipartUploadResult><UploadId>%s</UploadId></InitiateMultipartUploadResult>", upload)
			return true
		}))
		if _, err := b.Begin(ctx, textObject("a", "text"), "run", sheaf.NewExecutionID("run", 0, 1)); err == nil {
			t.Fatal("got an upload, want it cancelled")
		}
		for deadline := time.Now().Add(abortTimeout); len(service.IncompleteUploads(t, "lake")) > 0; time.Sleep(10 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("cancelled at %s: got the uploads %q, want none", name, service.IncompleteUploads(t, "lake"))
			}
		}
	}
}
