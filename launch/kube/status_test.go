package kube

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"
)

// TestOnlyOwnContainersCount: an injected sidecar that never exited hung the command.
func TestOnlyOwnContainersCount(t *testing.T) {
	const (
		running = `{"running": {}}`
		done    = `{"terminated": {"reason": "Completed"}}`
		failed  = `{"terminated": {"reason": "Error", "message": "broken"}}`
		noImage = `{"waiting": {"reason": "ErrImagePull"}}`
	)
	for _, c := range []struct{ phase, sidecar, task, want string }{
		{"Running", running, done, `pending false, ended true, "" ""`},
		{"Running", running, failed, `pending false, ended true, "" "Error: broken"`},
		{"Running", failed, running, `pending false, ended false, "" ""`},
		{"Pending", noImage, running, `pending false, ended false, "" ""`},
		{"Pending", running, noImage, `pending true, ended false, "ErrImagePull" ""`},
	} {
		var p podStatus
		text := fmt.Sprintf(`{"status": {"phase": %q,
			"containerStatuses": [{"name": "mesh", "state": %s}, {"name": "task", "state": %s}]}}`,
			c.phase, c.sidecar, c.task)
		if err := json.Unmarshal([]byte(text), &p); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprintf("pending %t, ended %t, %q %q", p.isPending(), p.hasEnded(), p.obstacle(), p.failure()); got != c.want {
			t.Errorf("%s: got %s, want %s", text, got, c.want)
		}
	}
}

// TestRestartingSidecar: a working pod was deleted after a minute.
func TestRestartingSidecar(t *testing.T) {
	var p podStatus
	err := json.Unmarshal([]byte(`{"status": {"initContainerStatuses": [{"name": "logs",
		"state": {"waiting": {"reason": "CrashLoopBackOff"}}}],
		"phase": "Running", "containerStatuses": [{"name": "task", "state": {"running": {}}}]}}`), &p)
	if err != nil || p.obstacle() != "" {
		t.Errorf("got the obstacle %q and %v, want none", p.obstacle(), err)
	}
}

func TestBusyRegistry(t *testing.T) {
	for message, want := range map[string]bool{
		`unexpected status from HEAD request to https://r/v2/a/manifests/1: 429 Too Many Requests`:    true,
		`reading manifest 1 in docker.io/library/a: toomanyrequests: You have reached your pull rate`: true,
		`received unexpected HTTP status: 503 Service Unavailable`:                                    true,
		`failed to copy: unexpected status code https://r/v2/a/blobs/sha256:1: 502 Bad Gateway`:       true,
		`failed to resolve reference "r/tool:503": r/tool:503: not found`:                             false,
		`unexpected status from HEAD request to https://r:500/v2/a/manifests/429: 403 Forbidden`:      false,
		`dial tcp: lookup registry.exmaple.org: no such host`:                                         false,
	} {
		if got := busyRegistry.MatchString(message); got != want {
			t.Errorf("%s: got %t, want %t", message, got, want)
		}
	}
}

func TestNoopProgram(t *testing.T) {
	file := filepath.Join(t.TempDir(), "noop")
	if err := os.WriteFile(file, noopProgram(runtime.GOARCH), 0o755); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command(file).CombinedOutput(); err != nil {
		t.Errorf("got %v and %q, want the exit code 0", err, out)
	}
}
