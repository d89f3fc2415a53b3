package power

import (
	"context"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// TestPowerLoss: the power fails again and again while an agent works. Everything acknowledged is there afterwards.
func TestPowerLoss(t *testing.T) {
	rounds := harness.Scale(1, 25)
	for _, kind := range []string{"ext4", "xfs"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			a := newAgent(t, newDisk(t, kind))
			a.Start()
			w := &ackTracker{agent: a, kinds: a.jobKinds()}
			for round := range rounds {
				w.cutPower(round)
				w.check(false)
			}
			w.check(true)
			n := w.tally(false)
			t.Logf("power failures: %d; acknowledged: %d runs, %d outputs, %d results, %d publications",
				rounds, n.runs, n.outputs, n.results, n.published)
		})
	}
}

// cutPower cuts the power in mid-stream, and starts the agent again.
func (w *ackTracker) cutPower(round int) {
	w.T.Helper()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	wait := w.work(ctx)
	harness.WaitFor(w.T, "the agent has acknowledged runs, results and publications", func() bool {
		n := w.tally(true)
		return n.results > 3 && n.published > 0 && n.runs > n.results
	})
	time.Sleep(rand.N(300 * time.Millisecond)) // any moment may be the wrong one
	mode := flushNothing
	if round%3 == 2 {
		mode = flushLog
	}
	w.disk.shutDown(mode)
	if round%2 == 1 { // what the agent acknowledges without a disk must be true as well
		time.Sleep(rand.N(300 * time.Millisecond))
	}
	w.powerOff()
	stop()
	wait()
	w.disk.replace()
	w.Start()
}
