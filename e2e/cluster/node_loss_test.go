package cluster

import (
	"fmt"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

// TestLostNodes: other clients start the work of a killed client, even if the leader dies with it.
func TestLostNodes(t *testing.T) {
	parallel(t)
	c := startCluster(t, harness.ClusterConfig{Servers: 3, Clients: 3})
	for _, f := range []struct {
		what      string
		leaderToo bool
		rounds    int
		promised  time.Duration
	}{
		{"a killed client's partitions run elsewhere", false, harness.Scale(1, 20), 15 * time.Second},
		{"the same with the leader killed", true, harness.Scale(1, 20), 30 * time.Second},
	} {
		var samples []time.Duration
		for i := range f.rounds {
			l := newLedger(c, t, fmt.Sprintf("lost-%v-%d", f.leaderToo, i), 120, time.Second)
			samples = append(samples, c.killClient(l, l.busiestClient(), f.leaderToo))
			c.Recover()
			l.check()
			c.compareStates()
		}
		recordFigure(t, figure{f.what, samples, "worst", f.promised})
	}
}

// killClient kills a client while it runs partitions of the run, and optionally the leader as well. It returns the time until
// other clients have started all of the client's work.
func (c *cluster) killClient(l *ledger, victim *harness.Agent, leaderToo bool) time.Duration {
	l.t.Helper()
	var running map[int]uint32
	leader := c.Leader()
	killed := time.Now()
	if leaderToo {
		leader.Crash()
	}
	victim.Crash()
	l.release()
	running = runningOn(l.events(), victim.Name)
	if len(running) == 0 {
		l.t.Fatalf("%s was running no tasks, so the fault had no effect", victim.Name)
	}
	var last time.Time
	harness.WaitFor(l.t, "the killed client's partitions have started elsewhere", func() bool {
		started := map[int]time.Time{}
		for _, t := range l.events() {
			if attempt, wasRunning := running[t.partition]; wasRunning && !t.ended && t.node != victim.Name && t.attempt > attempt &&
				started[t.partition].IsZero() {
				started[t.partition] = t.time
			}
		}
		for _, start := range started {
			if start.After(last) {
				last = start
			}
		}
		// Partitions that ended just before the client was killed may have been committed.
		for p := range running {
			if !started[p].IsZero() {
				continue
			}
			if got := c.Partition(l.run, p); got.State != sheaf.PartitionSucceeded || got.Attempt != running[p] {
				return false
			}
		}
		return true
	})
	return last.Sub(killed)
}
