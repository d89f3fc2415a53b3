package jobs

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// TestUploadOfSeveralJobs: the hint named -upload, which a file of several jobs rejected.
func TestUploadOfSeveralJobs(t *testing.T) {
	t.Parallel()
	file := jobspec(t, `job "copy" {
  input "texts" { source = "texts" }
  shell = "cat texts/* > words/all"
  output "words" {}
}
job "count" {
  input "words" { source = "job://copy/words" }
  shell = "wc -w < words/all > counts/n"
  output "counts" {}
}`)
	harness.WriteFile(t, filepath.Join(filepath.Dir(file), "texts", "a"), "a fish\n")
	result := t.TempDir()
	startCluster(t, 1, "").Leader().MustRun("job", "run", "-upload", file, "-o", result)
	if got := harness.ReadFile(t, result, "count", "counts", "n"); got != "2\n" {
		t.Errorf("got %q, want 2", got)
	}
}

// TestHintGetsTheResult: a command that stopped following its run did not say how to get -o.
func TestHintGetsTheResult(t *testing.T) {
	t.Parallel()
	a, dir := harness.StartDev(t), t.TempDir()
	gate, result := filepath.Join(dir, "gate"), filepath.Join(dir, "my result")
	r := a.Run("job", "run", "-timeout", "1ms", "-o", result, "--", "sh", "-c", "until [ -e $0 ]; do sleep 0.1; done; echo done", gate)
	hint := regexp.MustCompile(`get -o: +(.*)`).FindStringSubmatch(r.Stderr)
	if r.Code != 124 || hint == nil {
		t.Fatalf("got exit code %d and\n%s\nwant 124 and a hint", r.Code, r.Stderr)
	}
	harness.WriteFile(t, gate, "")
	paste := exec.Command("sh", "-c", hint[1])
	paste.Env = append(append(os.Environ(), a.Env()...), "PATH="+filepath.Dir(harness.Binary))
	if out, err := paste.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", hint[1], err, out)
	}
	if got := harness.ReadFile(t, result, "stdout"); strings.TrimSpace(got) != "done" {
		t.Errorf("got %q, want done", got)
	}
}
