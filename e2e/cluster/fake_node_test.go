package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

// fakeNode is a node that speaks the clients' protocol with its own certificate but runs nothing. The test decides what
// it reports, and how often.
type fakeNode struct {
	c      *cluster
	name   string
	dialer wire.Dialer
	// react is called for each assigned execution, and returns the outcomes to report.
	react func(execution) []sheaf.Outcome

	mu       sync.Mutex
	reported map[execution][]sheaf.Outcome
	verdicts map[execution][]wire.Verdict
	sessions int

	stop func() // ends it without a goodbye, and waits
}

// execution is an execution of a partition.
type execution struct {
	run                            string
	generation, partition, attempt uint32
}

// newFakeNode creates a fake node with a certificate.
func newFakeNode(c *cluster, name string) *fakeNode {
	c.T.Helper()
	cert, key := c.Config.Keys.Issue("client", name, c.Config.Network.Host.String())
	keys, err := pki.LoadKeys(pki.Files{CA: c.Config.Keys.CACert, Cert: cert, Key: key})
	if err != nil {
		c.T.Fatal(err)
	}
	return &fakeNode{c: c, name: name, dialer: wire.Dialer{Keys: keys}, reported: map[execution][]sheaf.Outcome{},
		verdicts: map[execution][]wire.Verdict{}}
}

// start opens sessions one after another, and repeats all earlier reports in each.
func (p *fakeNode) start() {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	p.stop = func() {
		cancel()
		<-ended
	}
	p.c.T.Cleanup(p.stop)
	go func() {
		defer close(ended)
		for i := 0; ctx.Err() == nil; i++ {
			_ = p.session(ctx, p.c.Servers[i%len(p.c.Servers)]) // most servers are not the leader
			_ = wait.Sleep(ctx, harness.PollInterval)
		}
	}()
}

// session runs one stream to a server, until it ends.
func (p *fakeNode) session(ctx context.Context, server *harness.Agent) error {
	conn, err := p.dialer.Server(server.RPCAddress())
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	servers := wire.NewServersClient(conn)
	node, err := json.Marshal(sheaf.Node{
		ID: sheaf.NodeID(p.name), Name: p.name, Class: p.name, Region: "global", Datacenter: "dc1",
		Attributes: map[string]string{level.Attribute: strconv.Itoa(level.Newest)},
		Address:    p.c.Config.Network.Host.String() + ":1",
		Resources:  sheaf.Resources{CPU: slots * taskCPU, Memory: 64 << 30, Disk: 64 << 30, Pids: 100000},
		Drivers:    []sheaf.NodeDriver{{Name: "mock", Healthy: true}},
	})
	if err != nil {
		return err
	}
	registered, err := servers.Register(ctx, &wire.RegisterRequest{NodeJson: node, BootId: p.name})
	if err != nil {
		return err
	}
	st, err := servers.Session(ctx)
	if err != nil {
		return err
	}
	// The two ends of a stream could wait for each other if neither kept reading.
	out := make(chan *wire.FromClient, 1<<16)
	var sender sync.WaitGroup
	defer sender.Wait()
	defer stop()
	sender.Go(func() { p.send(ctx, st, out) })
	hello := &wire.Hello{Node: p.name, Session: registered.Session, BootId: p.name}
	repeat := p.beginSession()
	for x := range repeat {
		hello.Finished = append(hello.Finished, x.toWire())
	}
	out <- &wire.FromClient{Body: &wire.FromClient_Hello{Hello: hello}}
	for x, outcomes := range repeat {
		p.report(out, x, registered.Session, outcomes)
	}
	for {
		m, err := st.Recv()
		if err != nil {
			return err
		}
		switch b := m.Body.(type) {
		case *wire.FromServer_Assign:
			for i, first := range b.Assign.First {
				for n := range b.Assign.Count[i] {
					x := execution{b.Assign.Run, b.Assign.Generation, first + n, b.Assign.Attempt[i]}
					p.report(out, x, registered.Session, p.outcomesFor(x))
				}
			}
		case *wire.FromServer_Answers:
			p.recordVerdicts(b.Answers)
		}
	}
}

// send sends the messages from out, and renews the lease.
func (p *fakeNode) send(ctx context.Context, st wire.Servers_SessionClient, out <-chan *wire.FromClient) {
	heartbeat := time.NewTicker(time.Second)
	defer heartbeat.Stop()
	sentHello := false
	for {
		m := &wire.FromClient{Body: &wire.FromClient_Pulse{Pulse: &wire.Pulse{Reached: true}}} // or it gets no work: it has no listener
		select {
		case <-ctx.Done():
			return
		case m = <-out:
			sentHello = true
		case <-heartbeat.C:
			if !sentHello {
				continue
			}
		}
		if st.Send(m) != nil {
			return // the receiving side returns the error
		}
	}
}

// outcomesFor calls react for an execution, and remembers the result.
func (p *fakeNode) outcomesFor(x execution) []sheaf.Outcome {
	outcomes := p.react(x)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.reported[x] = outcomes
	return outcomes
}

// beginSession returns the reports of earlier sessions, and starts a new session.
func (p *fakeNode) beginSession() map[execution][]sheaf.Outcome {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sessions++
	all := map[execution][]sheaf.Outcome{}
	for x, outcomes := range p.reported {
		if len(outcomes) > 0 {
			all[x] = outcomes
		}
	}
	return all
}

// setOutcomes replaces the reports about assigned executions, starting with the next session.
func (p *fakeNode) setOutcomes(outcomes ...sheaf.Outcome) (list []execution) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for x := range p.reported {
		p.reported[x] = outcomes
		list = append(list, x)
	}
	return list
}

// recordVerdicts records the servers' verdicts.
func (p *fakeNode) recordVerdicts(a *wire.Answers) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, v := range a.Verdict {
		x := execution{a.Run, a.Generation, a.Partition[i], a.Attempt[i]}
		p.verdicts[x] = append(p.verdicts[x], wire.Verdict(v))
	}
}

// verdict returns the last verdict on an execution, and how often each verdict was given.
func (p *fakeNode) verdict(x execution) (last wire.Verdict, counts map[wire.Verdict]int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	counts = map[wire.Verdict]int{}
	for _, v := range p.verdicts[x] {
		last = v
		counts[v]++
	}
	return last, counts
}

// replays returns how often the servers have replied that an execution is already committed.
func (p *fakeNode) replays() (n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, list := range p.verdicts {
		for _, v := range list {
			if v == wire.Verdict_VERDICT_ALREADY {
				n++
			}
		}
	}
	return n
}

// assignedCount returns how many executions have been assigned to it so far.
func (p *fakeNode) assignedCount() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.reported)
}

// sessionCount returns how many sessions it has opened so far.
func (p *fakeNode) sessionCount() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.sessions
}

func (x execution) toWire() *wire.Executions {
	return &wire.Executions{Run: x.run, Generation: x.generation, First: []uint32{x.partition}, Count: []uint32{1},
		Attempt: []uint32{x.attempt}}
}

// report reports that an execution runs and how it ended, in the order of outcomes.
func (p *fakeNode) report(out chan<- *wire.FromClient, x execution, session uint64, outcomes []sheaf.Outcome) {
	for _, o := range outcomes {
		r := &wire.Results{
			Run: x.run, Generation: x.generation, Node: p.name, Session: session,
			Partition: []uint32{x.partition}, Attempt: []uint32{x.attempt}, Outcome: []byte{byte(o)}, Failure: []byte{byte(sheaf.FailNone)},
			ExitCode: []int32{0}, StartedMs: []int64{1}, DurationMs: []uint32{1}, CpuMs: []uint32{1}, PeakMemoryKib: []uint32{1},
			Digest: make([]byte, 32),
		}
		if o == sheaf.OutcomeFailed {
			r.Failure[0], r.ExitCode[0] = byte(sheaf.FailExit), 7
		} else {
			copy(r.Digest, fmt.Sprint(x))
		}
		out <- &wire.FromClient{Body: &wire.FromClient_Running{Running: x.toWire()}}
		out <- &wire.FromClient{Body: &wire.FromClient_Results{Results: r}}
	}
}

// duplicateReports: a node sends every report two or three times, also to the next leader, and later reports committed
// executions as failed. Each success is committed once, and each failure is counted once.
func duplicateReports(c *cluster, t *testing.T) {
	const total, everyTenth = 400, 10
	p := newFakeNode(c, "stutterer")
	failed := map[uint32]bool{}
	p.react = func(x execution) []sheaf.Outcome {
		if x.partition%everyTenth == 0 && !failed[x.partition] {
			failed[x.partition] = true
			return []sheaf.Outcome{sheaf.OutcomeFailed, sheaf.OutcomeFailed, sheaf.OutcomeFailed}
		}
		return []sheaf.Outcome{sheaf.OutcomeSucceeded, sheaf.OutcomeSucceeded, sheaf.OutcomeFailed}
	}
	p.start()
	defer p.stop()
	c.Submit("replayed", fmt.Sprintf(`job "replayed" {
  count   = %d
  copies  = 1 # a fake node stores nothing
  backups = false
  constraint {
    attribute = "${node.class}"
    value     = %q
  }
  task "noop" {
    driver = "mock"
    resources {
      cpu = %d
    }
  }
  retry {
    attempts   = 2
    other_node = false
  }
}`, total, p.name, taskCPU))
	harness.WaitFor(t, "a quarter of the run is reported", func() bool { return p.assignedCount() >= total/4 })
	leader := c.Leader()
	leader.Crash()
	harness.WaitFor(t, "all is reported to the next leader", func() bool { return p.sessionCount() > 1 })
	s := c.WaitRun("replayed", "it ends", harness.Finished)
	leader.Spawn()
	if s.Status != sheaf.RunSucceeded || s.Partitions != (sheaf.PartitionCounts{Total: total, Succeeded: total}) {
		t.Errorf("want all %d partitions succeeded, got %+v", total, s)
	}
	for i, got := range c.Partitions("replayed") {
		failures := 0
		if i%everyTenth == 0 {
			failures = 1
		}
		// Executions that the old leader placed but never sent are placed again, without counting as failures.
		if got.Index != i || got.Failures != failures || got.Losses != 0 || int(got.Attempt) <= failures ||
			got.State != sheaf.PartitionSucceeded {
			t.Errorf("partition %d: got %+v, want one success and each failure counted once", i, got)
		}
		x := execution{"replayed", 1, uint32(i), got.Attempt}
		harness.WaitFor(t, fmt.Sprintf("partition %d has a verdict", i), func() bool {
			last, counts := p.verdict(x)
			return counts[wire.Verdict_VERDICT_COMMITTED]+counts[wire.Verdict_VERDICT_ALREADY] > 0 && last != wire.Verdict_VERDICT_RESEND
		})
		_, counts := p.verdict(x)
		if counts[wire.Verdict_VERDICT_COMMITTED] > 1 {
			t.Errorf("partition %d: got verdicts %v, want one commit", i, counts)
		}
	}
	replays := 0
	harness.WaitFor(t, "enough duplicates have verdicts", func() bool {
		replays = p.replays()
		return replays >= total
	})
	t.Logf("%d commits were reported again, in %d sessions", replays, p.sessionCount())
}

// oldAttempt: a lost node returns and reports, in a new session, on its earlier executions. The work has moved to other nodes, so every
// report is rejected.
func oldAttempt(c *cluster, t *testing.T) {
	p := newFakeNode(c, "latecomer")
	p.react = func(execution) []sheaf.Outcome { return nil }
	p.start()
	node := func() sheaf.Node { return c.Nodes()[p.name] }
	harness.WaitFor(t, "the fake node is ready", func() bool { return node().Status == sheaf.NodeReady })
	c.Submit("old-attempt", fmt.Sprintf(`job "old-attempt" {
  count   = %d
  copies  = 1 # a fake node stores nothing
  backups = false
  task "slow" {
    driver = "mock"
    config {
      duration = "6s"
    }
    resources {
      cpu = %d
    }
  }
}`, (len(c.Clients)+1)*slots, taskCPU))
	harness.WaitFor(t, "the fake node has work", func() bool { return p.assignedCount() > 0 })
	p.stop()
	harness.WaitFor(t, "the fake node is down", func() bool { return node().Status != sheaf.NodeReady })
	p.react = func(execution) []sheaf.Outcome { return []sheaf.Outcome{sheaf.OutcomeSucceeded} }
	old := p.setOutcomes(sheaf.OutcomeSucceeded)
	for _, x := range old {
		harness.WaitFor(t, fmt.Sprintf("partition %d has a new attempt", x.partition), func() bool {
			return c.Partition(x.run, int(x.partition)).Attempt > x.attempt
		})
	}
	p.start()
	defer p.stop()
	for _, x := range old {
		harness.WaitFor(t, fmt.Sprintf("partition %d has a verdict", x.partition), func() bool {
			last, _ := p.verdict(x)
			return last != 0
		})
		if last, counts := p.verdict(x); last != wire.Verdict_VERDICT_SUPERSEDED || len(counts) != 1 {
			t.Errorf("old attempt %+v: got verdicts %v, want only superseded", x, counts)
		}
	}
	if s := c.WaitRun("old-attempt", "it ends", harness.Finished); s.Status != sheaf.RunSucceeded {
		t.Errorf("got %+v, want a successful run", s)
	}
	all := c.Partitions("old-attempt")
	for _, x := range old {
		if got := all[x.partition]; got.Attempt <= x.attempt || got.Failures != 0 || got.Losses != 1 {
			t.Errorf("partition %d: got %+v, want a later attempt, no failure and one loss", x.partition, got)
		}
	}
	t.Logf("%d reports of old attempts were rejected", len(old))
}
