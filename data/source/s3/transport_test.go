package s3

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/sheaf-run/agent/data/source/httpio"
)

// quotaTransport accepts a limited number of requests and rejects the others with Retry-After. It uses the clock of
// synctest.
type quotaTransport struct {
	limit int
	pause time.Duration

	mu    sync.Mutex
	n     int
	until time.Time
	stale int // requests whose signature S3 would reject
}

func (q *quotaTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := time.Now()
	if signed, err := time.Parse("20060102T150405Z", r.Header.Get("X-Amz-Date")); err != nil || now.Sub(signed) > 15*time.Minute {
		q.stale++
	}
	if q.n++; !now.Before(q.until) {
		q.n, q.until = 1, now.Add(q.pause)
	}
	resp := &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Body: io.NopCloser(strings.NewReader("")), Request: r}
	if q.n > q.limit {
		resp.StatusCode = http.StatusTooManyRequests
		resp.Header.Set("Retry-After", fmt.Sprint(int(q.until.Sub(now)/time.Second)+1))
		return resp, nil
	}
	resp.Header.Set("ETag", `"e"`)
	resp.Header.Set("Content-Length", "1")
	resp.Header.Set("Last-Modified", "Mon, 02 Jan 2006 15:04:05 GMT")
	return resp, nil
}

// TestRetryAfter checks that the library honors Retry-After.
func TestRetryAfter(t *testing.T) {
	for _, pause := range []time.Duration{20 * time.Second, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			service := &quotaTransport{limit: 10, pause: pause}
			src, err := Opener([]Bucket{{
				Pattern: "*", Endpoint: "http://s3.example.org", Region: "us-east-1", Credentials: credentials.NewStaticV4("k", "s", ""),
				Transport: service, Throttle: &httpio.Throttle{},
			}})("s3://data/")
			if err != nil {
				t.Fatal(err)
			}
			var all sync.WaitGroup
			for i := range 25 {
				all.Go(func() {
					if _, err := src.Stat(t.Context(), fmt.Sprint(i)); err != nil {
						t.Errorf("with a pause of %v: %v", pause, err)
					}
				})
			}
			all.Wait()
			if service.stale > 0 {
				t.Errorf("pause of %v: got %d requests with a stale signature, want 0", pause, service.stale)
			}
		})
	}
}
