package inputs

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// TestBuckets: objects are split, staged, read by tasks and merged like files. Every tenth request fails, and nothing
// is fetched twice.
func TestBuckets(t *testing.T) {
	t.Parallel()
	needs.Root(t) // for the mounts of its tasks
	backend := s3mem.New()
	if err := backend.CreateBucket("data"); err != nil {
		t.Fatal(err)
	}
	put := func(key, content string) {
		t.Helper()
		if _, err := backend.PutObject("data", key, map[string]string{"Last-Modified": "Mon, 02 Jan 2006 15:04:05 GMT"},
			strings.NewReader(content), int64(len(content)), nil); err != nil {
			t.Fatal(err)
		}
	}
	var want strings.Builder
	for i := range 300 {
		put(fmt.Sprintf("in/%d/part-%03d.txt", i/100, i), fmt.Sprintf("object %d\n", i))
		fmt.Fprintf(&want, "object %d\n", i)
	}
	put("in/0/skipped.bin", "not matched")
	inner := gofakes3.New(backend).Server()
	var requests, objects atomic.Int64
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1)%10 == 0 {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		if r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/in/") {
			objects.Add(1)
		}
		inner.ServeHTTP(w, r)
	}))
	defer service.Close()
	secret := filepath.Join(t.TempDir(), "secret")
	write(t, secret, "s3cret\n")
	a := jobtest.StartCombined(t, jobtest.ExecOnly, fmt.Sprintf(`  s3 "da*" {
    endpoint        = %q
    region          = "us-east-1"
    path_style      = true
    access_key      = "key"
    secret_key_file = %q
  }`, service.URL, secret))
	job := func(source, glob string) string {
		return jobspec(t, fmt.Sprintf(`job "objects" {
  input "in" {
    source = %q
    mount  = "/in"
  }
  split {
    glob       = %q
    batch_size = 50
  }
  task "cat" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", "find /in -name '*.txt' | sort | xargs cat"]
    }
  }
}`, source, glob))
	}
	for i, glob := range []string{"/*/*.txt", "/*"} { // files, and directories
		out := filepath.Join(t.TempDir(), "result")
		before := objects.Load()
		a.MustRun("job", "run", "-o", out, job("s3://data/in/", glob))
		if got := read(t, out, "stdout"); got != want.String() {
			t.Errorf("%s: got %d bytes of stdout, want %d", glob, len(got), want.Len())
		}
		if n := objects.Load() - before; i > 0 && n > 2 {
			t.Errorf("%s: got %d objects fetched again, want at most 2", glob, n)
		}
	}
	// A node's cached objects are a reason to place a run there.
	gate := filepath.Join(t.TempDir(), "gate")
	run := strings.TrimSpace(a.MustRun("job", "run", "-detach", "-q", jobspec(t, fmt.Sprintf(`job "gated" {
  input "in" {
    source = "s3://data/in/0/"
    mount  = "/in"
  }
  task "wait" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", "until [ -e %s ]; do sleep 0.1; done"]
    }
  }
}`, gate))))
	harness.WaitFor(t, "the node is preferred", func() bool {
		return strings.Contains(a.MustRun("job", "explain", run), "is preferred: it has")
	})
	write(t, gate, "")
	a.MustRun("job", "wait", run)
	for source, wantMessage := range map[string]string{
		"s3://data/nothing/": "no objects",
		"s3://other/in/":     "s3",
	} {
		if r := a.Run("input", "preview", job(source, "/*")); r.Code == 0 || !strings.Contains(r.Stderr, wantMessage) {
			t.Errorf("%s: got exit code %d, want a failure and the expected message\n%s", source, r.Code, r.Stderr)
		}
	}
}
