package nodes

import (
	"os/exec"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
)

// TestReuseWithCopiedTraces: a client compares only the traces of its own tasks with its files, and not those of the copies that it holds.
func TestReuseWithCopiedTraces(t *testing.T) {
	c := harness.NewCluster(t, harness.ClusterConfig{Servers: 1, Clients: 2, ClientSettings: jobtest.ExecOnly + "\nslots = 1"})
	for _, a := range c.Clients {
		a.Prepare = func(cmd *exec.Cmd) {
			const ownFile = `mount -t tmpfs -o size=1m none /srv && echo $0 > /srv/lib && exec "$@"`
			wrapped := exec.Command("unshare", append([]string{"--mount", "sh", "-c", ownFile, a.Name}, cmd.Args...)...)
			cmd.Path, cmd.Args = wrapped.Path, wrapped.Args
		}
	}
	c.Start()
	for id, want := range []int{0, 4} {
		run := "run-" + string(rune('a'+id))
		c.Submit(run, "job \"j\" {\nreuse = true\ncount = 4\nshell = \"sleep 1; cat /srv/lib\"\n}")
		if got := c.WaitSuccess(run).Partitions.Reused; got != want {
			t.Errorf("%s: got %d reused partitions, want %d", run, got, want)
		}
	}
}
