package tasks

import (
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/google/go-containerregistry/pkg/crane"
	"github.com/google/go-containerregistry/pkg/registry"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
)

// TestRegistryLimit: the node's mirror and credential helper are used. At a rate limit a run takes the node's copy with a warning, and a
// run of another image waits, reports why, and sends no further requests.
func TestRegistryLimit(t *testing.T) {
	harness.NeedContainerd(t)
	inner := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	direct := httptest.NewServer(inner)
	defer direct.Close()
	if err := crane.Push(containerdtest.Build(t, containerdtest.Busybox(t)), direct.Listener.Addr().String()+"/app:1"); err != nil {
		t.Fatal(err)
	}
	var limited atomic.Bool
	var rejected atomic.Int32
	mirror := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch _, password, _ := r.BasicAuth(); {
		case limited.Load():
			rejected.Add(1)
			w.Header().Set("Retry-After", "3600")
			w.WriteHeader(http.StatusTooManyRequests)
		case password != "token-of-batch":
			w.Header().Set("WWW-Authenticate", `Basic realm="mirror"`)
			w.WriteHeader(http.StatusUnauthorized)
		default:
			inner.ServeHTTP(w, r)
		}
	}))
	defer mirror.Close()
	origin := httptest.NewServer(http.NotFoundHandler())
	defer origin.Close()

	dir, host := t.TempDir(), origin.Listener.Addr().String()
	if err := os.Mkdir(filepath.Join(dir, host), 0o755); err != nil {
		t.Fatal(err)
	}
	write(t, filepath.Join(dir, host, "hosts.toml"), fmt.Sprintf("server = %q", mirror.URL))
	write(t, filepath.Join(dir, "docker.json"), fmt.Sprintf(`{"credHelpers": {%q: "mock"}}`, mirror.Listener.Addr()))
	helper := "#!/bin/sh\nprintf '{\"Username\": \"AWS\", \"Secret\": \"token-of-%s\"}' \"$AWS_PROFILE\"\n"
	if err := os.WriteFile(filepath.Join(dir, "docker-credential-mock"), []byte(helper), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	t.Setenv("AWS_PROFILE", "batch")
	a := jobtest.StartCombined(t, `drivers = ["containerd"]`, fmt.Sprintf("containerd {\n hosts_dir = %q\n docker_config = %q\n}",
		dir, dir+"/docker.json"))
	job := func(image string) string {
		return jobspec(t, fmt.Sprintf(`
job "j" {
  task "t" {
    driver = "containerd"
    config {
      image = "%s/%s"
      args  = ["true"]
    }
  }
}`, host, image))
	}

	a.MustRun("job", "run", "-id", "fresh", job("app:1"))
	limited.Store(true)
	a.MustRun("job", "run", "-id", "cached", job("app:1"))
	for run, want := range map[string]bool{"fresh": false, "cached": true} {
		if got := a.MustRun("job", "status", run); strings.Contains(got, "may be out of date") != want {
			t.Errorf("got %s, want a warning = %v", got, want)
		}
	}
	a.MustRun("job", "run", "-detach", "-id", "waits", job("other:1"))
	harness.WaitFor(t, "the run reports why it waits", func() bool {
		return strings.Contains(a.MustRun("job", "explain", "waits"), "limits requests until")
	})
	if got := rejected.Load(); got != 1 {
		t.Errorf("got %d requests at the limit, want 1", got)
	}
}
