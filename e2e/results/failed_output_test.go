package results

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
)

// TestOutputsOfFailedAttempts: a partition fails once and then succeeds. Its first output can be listed and fetched until
// the run is deleted. The run explains how, and warns that files in working directories are not kept.
func TestOutputsOfFailedAttempts(t *testing.T) {
	t.Parallel()
	a, dir := harness.StartDev(t), filepath.Join(t.TempDir(), "failed")
	spec := jobspec(t,
		jobtest.ShellJob("half", 2,
			`echo $SHEAF_PARTITION_INDEX.$SHEAF_ATTEMPT > "$SHEAF_OUTPUT_OUT/a b$SHEAF_PARTITION_INDEX"; echo rest > rest; `+
				`[ $SHEAF_PARTITION_INDEX.$SHEAF_ATTEMPT != 1.1 ]`,
			`
  retry {
    attempts = 2
    delay    = "1ms"
  }
  output "out" {
    path = "/out"
  }
  failure {
    keep_output = true
  }`))
	r := a.Run("job", "run", "-id", "half", spec)
	if r.Code != 0 || strings.Contains(r.Stderr, "are not kept") {
		t.Errorf("got exit code %d, want 0, and no note about scratch files:\n%s", r.Code, r.Stderr)
	}
	if explanation := a.MustRun("job", "explain", "half/1"); !strings.Contains(explanation, "agent job results half -failed -partition 1") {
		t.Errorf("got\n%s\nwant the command that fetches the output", explanation)
	}
	if list := strings.Fields(a.MustRun("job", "results", "half", "-failed")); strings.Join(list[5:], " ") != "1 1 out 4 a b1" {
		t.Errorf("got list %q, want the output of the failed attempt", list)
	}
	a.MustRun("job", "results", "half", "-failed", "-o", dir)
	if content := read(t, dir, "outputs/out/1/attempt-1/a b1"); content != "1.1\n" {
		t.Errorf("first attempt: got %q, want \"1.1\\n\"", content)
	}
	if files := jobtest.ListFiles(t, dir); len(files) != 2 { // with manifest.json
		t.Errorf("got files %q, want the output and the manifest", files)
	}
	a.MustRun("job", "delete", "half")
	if r := a.Run("job", "results", "half", "-failed"); r.Code == 0 {
		t.Errorf("got %s after the run was deleted, want an error", r.Stdout)
	}
}
