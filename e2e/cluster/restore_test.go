package cluster

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// restoredRun: attempts fail after a snapshot, and others succeed after its restore. The clients have records of both. The result has only
// the latter, and the restore names a token that it has revived.
func restoredRun(c *cluster, t *testing.T) {
	const run, partitions, failures = "restored", 4, 6
	dir := filepath.Join(c.Dir, run)
	open, fixed, failed := filepath.Join(dir, "open"), filepath.Join(dir, "fixed"), filepath.Join(dir, "failed")
	spec, snapshot, result := filepath.Join(dir, "job.hcl"), filepath.Join(dir, "snapshot"), filepath.Join(dir, "result")
	harness.WriteFile(t, failed, "")
	harness.WriteFile(t, spec, fmt.Sprintf(`job "restored" {
  count = %d
  shell = "until [ -e %s ]; do sleep 0.05; done; [ -e %s ] || { echo bad ${partition.index} | tee -a %s; exit 1; }; echo good"
  retry {
    attempts = 100
    delay    = "10ms"
    backoff  = "constant"
  }
}`, partitions, open, fixed, failed))
	command := func(args ...string) harness.Result {
		return harness.Query(c.Cluster, strings.Join(args, " "), func(_ context.Context, a *harness.Agent) (harness.Result, error) {
			r := a.Run(args...)
			_, err := r.Output()
			return r, err
		})
	}
	c.submitFile(spec, run)
	accessor := strings.TrimSpace(command("acl", "token", "create", "-management", "-name", "revived", "-t", "{{.accessor}}").Stdout)
	command("operator", "snapshot", "save", snapshot)
	command("acl", "token", "delete", accessor)
	harness.WriteFile(t, open, "")
	harness.WaitFor(t, "each partition has failed on each client", func() bool {
		for i := range partitions {
			if strings.Count(harness.ReadFile(t, failed), fmt.Sprintln("bad", i)) < failures {
				return false
			}
		}
		return true
	})
	if err := os.Remove(open); err != nil {
		t.Fatal(err)
	}
	if got := command("operator", "snapshot", "restore", snapshot).Stderr; !strings.Contains(got, "agent acl token delete "+accessor) {
		t.Errorf("got %q, want a warning about the revived token", got)
	}
	harness.WriteFile(t, fixed, "")
	harness.WriteFile(t, open, "")
	c.WaitSuccess(run)
	c.downloadResult(run, result)
	if got, want := harness.ReadFile(t, result, "stdout"), strings.Repeat("good\n", partitions); got != want {
		t.Errorf("got stdout %q, want %q", got, want)
	}
}
