package cluster

import (
	"context"
	"testing"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

// TestLedger: a job on all clients produces the right result, both undisturbed and under faults.
func TestLedger(t *testing.T) {
	parallel(t)
	c := startCluster(t, harness.ClusterConfig{Servers: 3, Clients: 5})
	c.runScenarios([]scenario{{"undisturbed, gossip lossy", undisturbed},
		{"leader killed", leaderKilled},
		{"client killed", clientKilled},
		{"client frozen", clientFrozen},
		{"server cut off one way", serverCut},
	})
}

// recordCount returns the number of records in a ledger.
func recordCount() int { return harness.Scale(400, 2000) }

// undisturbed: every client commits some of 2,000 partitions, and the result is complete. Even while 30 % of all gossip is lost, no live
// agent is declared dead.
func undisturbed(c *cluster, t *testing.T) {
	for _, a := range c.All() {
		a.Machine.DropPercent(30, a.Ports.Gossip)
	}
	start := time.Now()
	l := newLedger(c, t, "undisturbed", 2000, 10*time.Millisecond)
	l.release()
	const minPolls = 10
	for polls, lossy := 0, harness.Scale(20*time.Second, 5*time.Minute); polls < minPolls || time.Since(start) < lossy; polls++ {
		time.Sleep(time.Second)
		for _, a := range c.All() {
			members, err := harness.Probe(a.API.Members)
			if err != nil {
				continue // only responses matter here
			}
			if len(members) != len(c.All()) {
				t.Fatalf("after %s of lossy gossip, %s: got %d live members, want all: %+v",
					time.Since(start), a.Name, len(members), members)
			}
		}
		for name, n := range c.Nodes() {
			if n.Status != sheaf.NodeReady {
				t.Fatalf("after %s of lossy gossip, node %s: got status %s, want ready", time.Since(start), name, n.Status)
			}
		}
	}
	for _, a := range c.All() {
		if a.Machine.Dropped() == 0 {
			t.Errorf("%s: got no dropped gossip packets, want some", a.Name)
		}
		a.Machine.Heal()
	}
	partitions := l.check()
	l.checkDownload(partitions)
	l.checkChainedJob()
	byNode := l.commitsByNode(partitions)
	for _, a := range c.Clients {
		if byNode[a.Name] == 0 {
			t.Errorf("%s: got no commits, want some: %v", a.Name, byNode)
		}
	}
	for _, p := range partitions {
		if p.Failures != 0 || p.Losses != 0 { // work that has not started may move from a busy node to an idle one
			t.Errorf("partition %d: got %+v, want no failures or losses; the run's first: %s", p.Index, p, firstFailure(c, l.run))
		}
	}
	if started, _ := countEvents(l.events()); started != len(l.nonces) {
		t.Errorf("%d partitions: got %d starts, want one each", len(l.nonces), started)
	}
}

// firstFailure returns why an attempt of a run failed or was lost. A partition that has since succeeded no longer has the reason.
func firstFailure(c *cluster, run string) string {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	for line, err := range c.Leader().API.Events(ctx, api.EventOptions{After: new(uint64)}) {
		if err != nil {
			break
		}
		for _, e := range line.Events {
			if e.Key == run && (e.Type == "AttemptsFailed" || e.Type == "AttemptsLost") {
				return e.Reason
			}
		}
	}
	return "unknown"
}

// leaderKilled: the run continues under the next leader, and nothing runs again because of the change.
func leaderKilled(c *cluster, t *testing.T) {
	l := newLedger(c, t, "leader-killed", recordCount(), 800*time.Millisecond)
	l.waitMidway()
	leader := c.Leader()
	leader.Kill()
	l.release()
	if next := c.Leader(); next == leader {
		t.Fatalf("%s still leads after it was killed", leader.Name)
	}
	leader.Spawn()
	for _, p := range l.check() {
		if p.Losses != 0 || p.Failures != 0 {
			t.Errorf("partition %d: got %+v, want no failures or losses; the run's first: %s", p.Index, p, firstFailure(c, l.run))
		}
	}
}

// clientKilled: a client vanishes with everything that it runs; other clients run it again.
func clientKilled(c *cluster, t *testing.T) {
	l := newLedger(c, t, "client-killed", recordCount(), 800*time.Millisecond)
	l.waitMidway()
	victim := l.busiestClient()
	t.Logf("the killed client's partitions ran elsewhere after %s", c.killClient(l, victim, false))
	victim.Spawn() // with its committed outputs
	l.check()
}

// clientFrozen: an agent and all its processes are frozen for longer than the lease, and other clients run its work.
// When they continue, their late reports change nothing.
func clientFrozen(c *cluster, t *testing.T) {
	l := newLedger(c, t, "client-frozen", recordCount(), 800*time.Millisecond)
	victim := l.busiestClient()
	victim.Machine.Freeze()
	l.release()
	running := runningOn(l.events(), victim.Name)
	if len(running) == 0 {
		t.Fatalf("%s was running no tasks, so the fault had no effect", victim.Name)
	}
	harness.WaitFor(t, "the frozen client's partitions have started elsewhere", func() bool {
		for _, s := range l.events() {
			if _, wasRunning := running[s.partition]; wasRunning && s.node != victim.Name {
				return true
			}
		}
		return false
	})
	victim.Machine.Thaw()
	l.check()
	started, ended := 0, 0
	harness.WaitFor(t, "the frozen tasks have ended too", func() bool {
		started, ended = countEvents(l.events())
		return len(runningOn(l.events(), victim.Name)) == 0 || victim.Healthy()
	})
	t.Logf("%d partitions started %d times and ended %d times", len(l.nonces), started, ended)
	if started <= len(l.nonces) {
		t.Errorf("%d partitions: got %d starts, want some started twice", len(l.nonces), started)
	}
}

// serverCut: a server that can only receive, or only send, neither stops the others nor commits anything by itself.
func serverCut(c *cluster, t *testing.T) {
	type cut struct {
		name   string
		leader bool
		way    harness.Hook
	}
	for _, cut := range harness.Scale(
		[]cut{{"leader-outbound", true, harness.Outbound}},
		[]cut{{"leader-outbound", true, harness.Outbound}, {"leader-inbound", true, harness.Inbound},
			{"follower-outbound", false, harness.Outbound}, {"follower-inbound", false, harness.Inbound}},
	) {
		l := newLedger(c, t, cut.name, recordCount(), 800*time.Millisecond)
		l.waitMidway()
		victim := c.Leader()
		if !cut.leader {
			victim = c.OtherServers(victim)[0]
		}
		victim.Machine.Cut(cut.way)
		l.release()
		others := c.OtherServers(victim)
		harness.WaitFor(t, "another server leads", func() bool { return harness.LeaderAmong(others...) != nil })
		l.waitFor(l.run+" goes on without it", func(s sheaf.RunSummary) bool { return s.Partitions.Succeeded >= len(l.nonces)*3/4 })
		if victim.Machine.Dropped() == 0 {
			t.Errorf("%s: got no dropped packets, want some", victim.Name)
		}
		victim.Machine.Heal()
		for _, p := range l.check() {
			if p.Failures != 0 {
				t.Errorf("%s, partition %d: got %+v, want no failures", cut.name, p.Index, p)
			}
		}
		c.Recover()
	}
}
