package containerd_test

import (
	"testing"
	"time"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/containerd"
)

func TestBackgroundProcesses(t *testing.T) {
	n, _ := open(t, containerd.New(), t.TempDir(), busybox(t, ""))
	const late = `(while kill -0 $$ 2>/dev/null; do sleep 0.01; done; echo late; `
	for _, share := range []string{"", "a task"} {
		start := n.sh(late + `) &`)
		start.Share, start.AwaitBackground = share, true
		if r := n.session.Run(start); string(r.Stdout) != "late\n" || len(r.Stderr) > 0 {
			t.Errorf("share %q: got %q and %q, want only the late line", share, r.Stdout, r.Stderr)
		}
		if kept := pooledContainers(n); share == "" && len(kept) > 0 {
			t.Errorf("got the containers %v, want none", kept)
		}
	}
	start := n.pooled(late + `sleep 1000) &`)
	start.AwaitBackground = true
	n.session.Start(start)
	n.session.Printed(start.GetExecution(), "late")
	n.session.Stop(start.GetExecution(), "SIGTERM", time.Minute)
	if x := n.session.Wait(start.GetExecution()).Exited; x.GetSignal() != "SIGTERM" {
		t.Errorf("stopped while it waited: got %v, want SIGTERM", x)
	}
	if r := n.session.Run(n.pooled("sleep 1000 &")); string(r.Stderr) != drivers.LeftoversNotice {
		t.Errorf("without a wait: got %q, want the notice", r.Stderr)
	}
}
