package execution

import (
	"testing"
	"time"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

const mib = 1 << 20

// behavior is what each task of a run does.
type behavior struct {
	duration time.Duration
	isBusy   func(age time.Duration) bool
	memory   func(age time.Duration) int64
}

func computes(time.Duration) bool { return true }
func waits(time.Duration) bool    { return false }

func holds(bytes int64) func(time.Duration) int64 { return func(time.Duration) int64 { return bytes } }

// measuredNode has two cores, 4 GiB and room for 40 default reservations. It runs tasks in simulated time, and samples them.
type measuredNode struct {
	*Core
	now       time.Time
	behaviors map[*Run]behavior
	running   map[*Execution]bool
	widest    map[*Run]int
	results   map[*Run][]*Result
	peak      int64 // of all tasks together

	ownBehaviors map[*Execution]behavior // in place of that of their run
}

func newMeasuredNode() *measuredNode {
	c := New(NewAccountant(Need{CPU: 4000, Memory: 4096 * mib}, 0))
	c.Welcome(&wire.Welcome{LeaseMs: 3_600_000}, t0)
	return &measuredNode{Core: c, now: t0, behaviors: map[*Run]behavior{}, running: map[*Execution]bool{}, widest: map[*Run]int{},
		results: map[*Run][]*Result{}, ownBehaviors: map[*Execution]behavior{}}
}

func unstated(s *Spec) {
	s.Need, s.Limits.Memory = Need{CPU: 100, Memory: 64 * mib}, sheaf.Size(SharedMemory(4096*mib))
	s.Measured = Measured{Cores: 2, Memory: true, Preemptible: true}
}

func (n *measuredNode) add(s Spec, count uint32, b behavior) *Run {
	if b.memory == nil {
		b.memory = holds(mib)
	}
	r := addPreparedRun(n.Core, s, count, n.now)
	n.behaviors[r] = b
	n.applyEffects()
	return r
}

func (n *measuredNode) behavior(e *Execution) behavior {
	if b, ok := n.ownBehaviors[e]; ok {
		return b
	}
	return n.behaviors[e.Run]
}

func (n *measuredNode) advance(d time.Duration) {
	const step = 50 * time.Millisecond
	for end := n.now.Add(d); n.now.Before(end); n.now = n.now.Add(step) {
		n.applyEffects()
		var samples []Sample
		var used int64
		widths := map[*Run]int{}
		for e := range n.running {
			b, age := n.behavior(e), n.now.Sub(e.Started)
			if age >= b.duration {
				n.end(e, &driverpb.Exited{})
				continue
			}
			samples, used = append(samples, Sample{Execution: e, Busy: b.isBusy(age), Memory: b.memory(age)}), used+b.memory(age)
			widths[e.Run]++
			n.widest[e.Run] = max(n.widest[e.Run], widths[e.Run])
		}
		n.peak = max(n.peak, used)
		n.Sampled("mock", samples, 4096*mib-used, step, n.now)
	}
}

func (n *measuredNode) applyEffects() {
	for range 3 { // a stop frees capacity, and that starts others
		fx := effects(n.Core, n.now)
		for _, e := range fx.Start {
			n.running[e] = true
		}
		for _, e := range fx.Stop {
			n.end(e, &driverpb.Exited{Signal: "SIGTERM"})
		}
		for _, e := range fx.Store {
			n.Stored(e)
		}
	}
}

func (n *measuredNode) end(e *Execution, x *driverpb.Exited) {
	x.Execution, x.DurationMs = e.ID, min(n.now.Sub(e.Started), n.behavior(e).duration).Milliseconds()
	delete(n.running, e)
	n.Exited(x)
	n.results[e.Run] = append(n.results[e.Run], e.Result)
}

// count returns how many tasks of a run have ended with a kind of failure.
func (n *measuredNode) count(r *Run, kind sheaf.FailureKind) (count int) {
	for _, result := range n.results[r] {
		if result.Failure == kind {
			count++
		}
	}
	return count
}

// requeue assigns preempted partitions again, as the servers do. seen counts the results that it has handled.
func (n *measuredNode) requeue(r *Run, seen *int) {
	for ; *seen < len(n.results[r]); *seen++ {
		if x := n.results[r][*seen]; x.Failure == sheaf.FailPreempted {
			a := assign(string(r.ID), x.Partition, 1)
			a.Attempt[0] = x.Attempt + 1
			n.Assign(a, n.now)
		}
	}
}

// finish runs until a run has some successes, and returns its preemptions.
func (n *measuredNode) finish(t *testing.T, r *Run, successes int) int {
	t.Helper()
	for seen := 0; n.count(r, sheaf.FailNone) < successes; n.requeue(r, &seen) {
		if n.advance(time.Second); n.now.Sub(t0) > 50*time.Minute {
			t.Fatalf("got %d successes and %d preemptions, want %d successes", n.count(r, sheaf.FailNone), n.count(r, sheaf.FailPreempted),
				successes)
		}
	}
	return n.count(r, sheaf.FailPreempted)
}

func withPeers(s *Spec) { s.Measured.HasPeers = true }

func reserves(memory int64) func(*Spec) {
	return func(s *Spec) { s.Need = Need{CPU: 100, Memory: memory} }
}
