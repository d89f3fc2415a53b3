package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

// TestServers: servers are killed, stopped and frozen; everything that they acknowledged remains.
func TestServers(t *testing.T) {
	parallel(t)
	c := startCluster(t, harness.ClusterConfig{Servers: 3, Clients: 2, ServerSettings: "retention {\n runs = 1000000\n }"})
	c.runScenarios([]scenario{{"rolling restart", rollingRestart}, // first, while no fault has left an error in a log
		{"standing jobs", standingJobs},
		{"clocks jump", clocksJump},
		{"elections", elections},
		{"no quorum", noQuorum},
		{"all killed at once", allKilled},
		{"leader frozen", leaderFrozen},
		{"all reported twice", duplicateReports},
		{"old attempts", oldAttempt},
		{"restored run", restoredRun},
	})
}

// submitNoop probes one agent with a run of the no-op job.
func (c *cluster) submitNoop(a *harness.Agent, run string) (api.SubmitReply, error) {
	return harness.Probe(func(ctx context.Context) (api.SubmitReply, error) {
		return a.API.Submit(ctx, api.SubmitRequest{ID: sheaf.RunID(run), Job: c.noopJob})
	})
}

// waitAccepted waits until one of the agents has accepted a run, and returns how long that took.
func (c *cluster) waitAccepted(run string, agents ...*harness.Agent) time.Duration {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), harness.Timeout)
	defer cancel()
	start := time.Now()
	if err := harness.Poll(ctx, harness.PollInterval, func() (bool, error) {
		return slices.ContainsFunc(agents, func(a *harness.Agent) bool { _, err := c.submitNoop(a, run); return err == nil }), nil
	}); err != nil {
		c.T.Fatalf("no agent accepted run %s: %v", run, err)
	}
	return time.Since(start)
}

// elections measures the time from the leader's death until the next one has accepted a run.
func elections(c *cluster, t *testing.T) {
	var samples []time.Duration
	for i := range harness.Scale(3, 10) {
		leader := c.Leader()
		others := c.OtherServers(leader)
		leader.Crash()
		samples = append(samples, c.waitAccepted(fmt.Sprintf("elected-%d", i), others...))
		leader.Spawn()
		c.Recover()
		c.compareStates()
	}
	recordFigure(t, figure{"from SIGKILL of the leader to a job that the next one accepted", samples, "median", 3 * time.Second})
}

// noQuorum: with two of three servers dead, writes fail as unavailable, and stale reads report that there is no leader.
// Afterwards, everything acknowledged before is still there, and so is the clients' work from the meantime.
func noQuorum(c *cluster, t *testing.T) {
	l := newLedger(c, t, "no-quorum", 100, time.Second)
	l.busiestClient()
	const known = "before-the-loss"
	c.waitAccepted(known, c.Servers...)
	leader := c.Leader()
	followers := c.OtherServers(leader)
	survivor := followers[1]
	stale := func() (m api.Meta, err error) {
		ctx, stop := context.WithTimeout(context.Background(), harness.Timeout)
		defer stop()
		_, m, err = survivor.API.Run(ctx, known, api.Read{Stale: true})
		return m, err
	}
	harness.WaitFor(t, survivor.Name+" has replicated "+known, func() bool { _, err := stale(); return err == nil })
	for _, v := range []*harness.Agent{followers[0], leader} {
		v.Crash()
	}
	l.release()
	var failing []time.Duration
	leaderless := false // it takes the remaining server a while to notice that
	for start := time.Now(); time.Since(start) < harness.Scale(8*time.Second, time.Minute) ||
		!leaderless && time.Since(start) < harness.Timeout; {
		for _, a := range []*harness.Agent{survivor, c.Clients[0]} {
			queried := time.Now()
			ctx, stop := context.WithTimeout(context.Background(), harness.Timeout)
			_, err := a.API.Submit(ctx, api.SubmitRequest{ID: "without-quorum", Job: c.noopJob})
			stop()
			if err == nil {
				t.Fatalf("%s accepted a run without a quorum", a.Name)
			}
			if sheaf.ClassOf(err) != sheaf.Unavailable {
				t.Errorf("%s without a quorum: got %v of class %s, want unavailable", a.Name, err, sheaf.ClassOf(err))
			}
			failing = append(failing, time.Since(queried))
		}
		m, err := stale()
		if err != nil || leaderless && m.KnownLeader {
			t.Errorf("stale read without a quorum: got %v and KnownLeader = %v, want success and no leader", err, m.KnownLeader)
		}
		leaderless = leaderless || !m.KnownLeader
		time.Sleep(time.Second)
	}
	if !leaderless {
		t.Errorf("%s still reports a leader %s after two of three servers were killed", survivor.Name, harness.Timeout)
	}
	if len(failing) < harness.Scale(2, 12) { // each waits a while for a leader
		t.Errorf("got %d write attempts, want more", len(failing))
	}
	recordFigure(t, figure{"until a write without a quorum has failed", failing, "worst", 5 * time.Second})
	c.Recover()
	c.checkAcknowledged(map[string]bool{known: true})
	for _, p := range l.check() {
		if p.Failures != 0 {
			t.Errorf("partition %d: got %+v, want no failures; the run's first: %s", p.Index, p, firstFailure(c, l.run))
		}
	}
	c.waitAccepted("after-the-loss", c.Servers...)
}

// checkAcknowledged waits until all runs, of one partition each, exist and have succeeded.
func (c *cluster) checkAcknowledged(runs map[string]bool) {
	c.T.Helper()
	var open []sheaf.RunStub
	check := func() (string, bool) {
		open = harness.Query(c.Cluster, "list the unfinished runs", func(ctx context.Context, a *harness.Agent) ([]sheaf.RunStub, error) {
			list, _, err := a.API.Runs(ctx, api.Read{Params: map[string][]string{"filter": {`status != "succeeded"`}, "per_page": {"10"}}})
			return list, err
		})
		for _, r := range open {
			if r.Status.Terminal() {
				c.T.Fatalf("run %s: got %+v, want it to succeed", r.ID, r)
			}
		}
		ids := ""
		for _, r := range open {
			ids += string(r.ID) + " "
		}
		return ids, len(open) == 0
	}
	if !harness.EventuallyOrStalled(check) {
		for _, r := range open {
			explanation := harness.Query(c.Cluster, "explain "+string(r.ID),
				func(ctx context.Context, a *harness.Agent) (api.Explanation, error) {
					return a.API.Explain(ctx, string(r.ID), -1)
				})
			c.T.Errorf("run %+v does not end: %+v; its partition is %+v", r, explanation, c.Partition(string(r.ID), 0))
		}
		c.T.FailNow()
	}
	found := map[string]sheaf.RunStub{}
	for _, r := range c.Runs() {
		found[string(r.ID)] = r
	}
	for id := range runs {
		if r, ok := found[id]; !ok {
			c.T.Errorf("acknowledged run %s is missing", id)
		} else if r.Status != sheaf.RunSucceeded || r.Partitions.Total != 1 || r.Partitions.Succeeded != 1 {
			c.T.Errorf("run %s: got %+v, want one succeeded partition", id, r)
		}
	}
}

// allKilled: all servers are killed simultaneously while they accept runs, and resume.
func allKilled(c *cluster, t *testing.T) {
	var samples []time.Duration
	for i := range harness.Scale(3, 50) {
		acked, count, stop := c.startSubmitters(fmt.Sprintf("together-%d", i), 4, 0)
		harness.WaitFor(t, "a run is acknowledged", func() bool { return count() > 0 })
		time.Sleep(time.Duration(200+rand.IntN(1500)) * time.Millisecond)
		var wg sync.WaitGroup
		for _, s := range c.Servers {
			wg.Go(s.Crash)
		}
		wg.Wait()
		stop()
		for _, s := range c.Servers {
			s.Spawn()
		}
		samples = append(samples, c.waitAccepted(fmt.Sprintf("resumed-%d", i), c.Servers...))
		c.Recover()
		c.checkAcknowledged(acked)
		c.compareStates()
	}
	recordFigure(t, figure{"from the start of all servers to a job accepted", samples, "worst", 20 * time.Second})
}

// startSubmitters submits runs from several submitters until stopped. Each retries a run until it is acknowledged or stop is called.
// perSecond bounds the rate; 0 means no bound. count returns how many are acknowledged so far; acked may be read only after stop.
func (c *cluster) startSubmitters(name string, submitters, perSecond int) (acked map[string]bool, count func() int, stop func()) {
	acked = map[string]bool{}
	ctx, cancel := context.WithCancel(context.Background())
	var mu sync.Mutex
	var all sync.WaitGroup
	for s := range submitters {
		all.Go(func() {
			var pace <-chan time.Time
			if perSecond > 0 {
				tick := time.NewTicker(time.Second * time.Duration(submitters) / time.Duration(perSecond))
				defer tick.Stop()
				pace = tick.C
			}
			for n := 0; ctx.Err() == nil; n++ {
				run := fmt.Sprintf("%s-%d-%d", name, s, n)
				created := c.submitUntilAcked(ctx, run)
				if created == 0 {
					return
				}
				mu.Lock()
				acked[run] = true
				mu.Unlock()
				if pace != nil {
					select {
					case <-pace:
					case <-ctx.Done():
					}
				}
			}
		})
	}
	count = func() int {
		mu.Lock()
		defer mu.Unlock()
		return len(acked)
	}
	return acked, count, func() { cancel(); all.Wait() }
}

// submitUntilAcked submits a run until it is acknowledged, and in one case of ten once more: the second acknowledgement must be
// for the same run. It returns the number of acknowledgements.
func (c *cluster) submitUntilAcked(ctx context.Context, run string) (acks int) {
	for repeat := false; ctx.Err() == nil; {
		a := c.Servers[rand.IntN(len(c.Servers))]
		if rand.IntN(4) == 0 {
			a = c.Clients[rand.IntN(len(c.Clients))]
		}
		reply, err := c.submitNoop(a, run)
		if err != nil {
			continue
		}
		acks++
		if repeat && reply.Created || string(reply.Run.ID) != run {
			c.T.Errorf("resubmit %s: got %+v (created: %v), want the same run", run, reply.Run, reply.Created)
		}
		if repeat || rand.IntN(10) > 0 {
			return acks
		}
		repeat = true
	}
	return acks
}

// leaderFrozen: the leader is frozen for longer than a lease and its grace, and another is elected. No task starts twice. When the first
// continues, none of its pending decisions take effect.
func leaderFrozen(c *cluster, t *testing.T) {
	l := newLedger(c, t, "leader-frozen", harness.Scale(200, 2000), 500*time.Millisecond)
	l.waitMidway()
	acked, _, stop := c.startSubmitters("frozen", 4, 100)
	leader := c.Leader()
	others := c.OtherServers(leader)
	leader.Machine.Freeze()
	frozen := time.Now()
	harness.WaitFor(t, "another server leads", func() bool { return harness.LeaderAmong(others...) != nil })
	t.Logf("the next leader was there %s after the first had been frozen", time.Since(frozen).Round(time.Millisecond))
	time.Sleep(15 * time.Second) // the fault itself: longer than the lease and grace that the next leader grants
	l.release()
	leader.Machine.Thaw()
	// Everything that it acknowledges from now on must be in the others' log.
	for i := range 20 {
		run := fmt.Sprintf("deposed-%d", i)
		if _, err := c.submitNoop(leader, run); err != nil {
			continue
		}
		var got api.SubmitReply
		harness.WaitFor(t, "another server responds for "+run, func() (answered bool) {
			for _, a := range others {
				var err error
				if got, err = c.submitNoop(a, run); err == nil {
					return true
				}
			}
			return false
		})
		if got.Created {
			t.Errorf("the deposed leader acknowledged %s, which is missing from the others' log", run)
		}
	}
	stop()
	c.Recover()
	c.checkAcknowledged(acked)
	for _, p := range l.check() {
		if p.Failures != 0 {
			t.Errorf("partition %d: got %+v, want no failures; the run's first: %s", p.Index, p, firstFailure(c, l.run))
		}
	}
	if started, _ := countEvents(l.events()); started != len(l.nonces) {
		t.Errorf("got %d starts, want one for each of %d partitions", started, len(l.nonces))
	}
}
