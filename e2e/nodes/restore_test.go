package nodes

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/sheaf"
)

// TestClientFromOldBackup: a client's disk is restored from a backup older than the last run. The loss is counted before anybody reads the
// result, and one retry recreates everything.
func TestClientFromOldBackup(t *testing.T) {
	t.Parallel()
	f := jobtest.StartFleet(t, 1)
	write(t, f.Gate(), "")
	f.Server.MustRun("job", "run", "-q", "-id", "old", f.GatedJob("old", 6, 6))
	client := f.Clients[0]
	disk, backup := filepath.Join(client.DataDir, "client"), filepath.Join(t.TempDir(), "client")
	client.Stop()
	if err := os.CopyFS(backup, os.DirFS(disk)); err != nil {
		t.Fatal(err)
	}
	client.Start()
	f.Server.MustRun("job", "run", "-q", "-id", "new", f.GatedJob("new", 6, 6))
	client.Kill()
	if err := os.RemoveAll(disk); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(disk, os.DirFS(backup)); err != nil {
		t.Fatal(err)
	}
	client.Start()
	harness.WaitFor(t, "the loss is counted", func() bool { return f.Server.Status("new").Unreached == 6 })
	if r := f.Server.Run("job", "results", "new"); r.Code == 0 || !strings.Contains(r.Stderr, "agent job retry -lost new") {
		t.Errorf("lost result: got exit code %d, want a failure and the expected message\n%s", r.Code, r.Stderr)
	}
	f.Server.MustRun("job", "retry", "-lost", "new")
	f.Server.MustRun("job", "wait", "new")
	f.CheckResult("new", 6)
	f.CheckResult("old", 6)
}

// TestWrongSnapshot: an operator restores an old snapshot by mistake, and then the right one. All results are still
// there.
func TestWrongSnapshot(t *testing.T) {
	t.Parallel()
	f := jobtest.StartFleet(t, 1)
	write(t, f.Gate(), "")
	invalid, right := filepath.Join(t.TempDir(), "wrong"), filepath.Join(t.TempDir(), "right")
	f.Server.MustRun("operator", "snapshot", "save", invalid)
	f.Server.MustRun("job", "run", "-q", "-id", "r", f.GatedJob("r", 6, 6))
	f.Server.MustRun("operator", "snapshot", "save", right)
	f.Server.MustRun("operator", "snapshot", "restore", invalid)
	harness.WaitFor(t, "the client learns that the run is unknown", func() bool {
		return strings.Contains(f.Clients[0].Log(), "keeping the results for now")
	})
	f.Server.MustRun("operator", "snapshot", "restore", right)
	harness.WaitFor(t, "the client is back", func() bool { return f.Node("w0").Status == sheaf.NodeReady })
	f.CheckResult("r", 6)
	if got := f.Server.Status("r"); got.Unreached != 0 || got.Generation != 1 {
		t.Errorf("got %+v, want generation 1 with all outputs", got)
	}
}
