package execution

import (
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/wire"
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
}

func newMeasuredNode() *measuredNode {
	c := New(NewAccountant(Need{CPU: 4000, Memory: 4096 * mib}, 0))
	c.Welcome(&wire.Welcome{LeaseMs: 3_600_000}, t0)
	return &measuredNode{Core: c, now: t0, behaviors: map[*Run]behavior{}, running: map[*Execution]bool{}, widest: map[*Run]int{},
		results: map[*Run][]*Result{}}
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

func (n *measuredNode) advance(d time.Duration) {
	const step = 50 * time.Millisecond
	for end := n.now.Add(d); n.now.Before(end); n.now = n.now.Add(step) {
		n.applyEffects()
		var samples []Sample
		var used int64
		widths := map[*Run]int{}
		for e := range n.running {
			b, age := n.behaviors[e.Run], n.now.Sub(e.Started)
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
	x.Execution, x.DurationMs = e.ID, min(n.now.Sub(e.Started), n.behaviors[e.Run].duration).Milliseconds()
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

func TestWidth(t *testing.T) {
	halfOfTheTime := func(age time.Duration) bool { return age/(100*time.Millisecond)%2 == 0 }
	pausesOnce := func(age time.Duration) bool { return age < 20*time.Second || age > 21*time.Second }
	for name, tt := range map[string]struct {
		behavior
		change   func(*Spec)
		min, max int
	}{
		"computing":            {behavior{duration: time.Second, isBusy: computes}, nil, 2, 2},
		"waiting":              {behavior{duration: time.Second, isBusy: waits}, nil, 40, 40},
		"very short":           {behavior{duration: time.Millisecond, isBusy: computes}, nil, 0, 0},
		"a pause of long ones": {behavior{duration: time.Hour, isBusy: pausesOnce}, nil, 2, 2},
		"half of the time":     {behavior{duration: 5 * time.Second, isBusy: halfOfTheTime}, nil, 4, 12},
		"stated":               {behavior{duration: time.Second, isBusy: computes}, func(s *Spec) { s.Measured.Cores = 0 }, 40, 40},
		"spinning for peers":   {behavior{duration: time.Hour, isBusy: computes}, func(s *Spec) { s.Measured.HasPeers = true }, 4, 4},
		"waiting and large":    {behavior{time.Second, waits, holds(500 * mib)}, nil, 7, 7},
	} {
		t.Run(name, func(t *testing.T) {
			n, s := newMeasuredNode(), spec("r", unstated)
			if tt.change != nil {
				tt.change(&s)
			}
			r := n.add(s, 100_000, tt.behavior)
			n.advance(70 * time.Second)
			if tt.max == 0 { // no sample sees them
				tt.min, tt.max, n.widest[r] = 40, 40, n.Slots(r)
			}
			if got := n.widest[r]; got < tt.min || got > tt.max || n.count(r, sheaf.FailPreempted) > 0 {
				t.Errorf("got %d concurrent tasks and %d preempted, want %d to %d and none", got, n.count(r, sheaf.FailPreempted), tt.min, tt.max)
			}
		})
	}
}

func TestWidthAtMostDoubles(t *testing.T) {
	n := newMeasuredNode()
	r := n.add(spec("r", unstated), 100, behavior{duration: time.Hour, isBusy: waits})
	for _, want := range []int{2, 4, 8, 16, 32, 40} {
		if n.advance(time.Millisecond); n.widest[r] != want || n.Width(r).Settled {
			t.Fatalf("got %d tasks and %v, want %d and no settled width", n.widest[r], n.Width(r), want)
		}
	}
	if n.advance(settleTime + time.Second); !n.Width(r).Settled {
		t.Error("got a width that has not settled")
	}
}

// growsLate is a task that the node takes for small and idle.
var growsLate = behavior{10 * time.Second, waits, func(age time.Duration) int64 {
	return min(max(int64((age-time.Second)/(10*time.Millisecond))*mib, mib), 1000*mib)
}}

func TestYoungestArePreemptedForMemory(t *testing.T) {
	n := newMeasuredNode()
	stated := n.add(spec("stated", func(s *Spec) { s.Need = Need{CPU: 100, Memory: 1000 * mib} }), 1,
		behavior{time.Minute, waits, holds(1000 * mib)})
	small := n.add(spec("small", unstated), 2, behavior{time.Minute, waits, holds(60 * mib)})
	r := n.add(spec("r", unstated), 30, growsLate)
	n.advance(70 * time.Second)
	if n.peak > 4096*mib || n.count(stated, sheaf.FailNone) != 1 || n.count(small, sheaf.FailNone) != 2 {
		t.Errorf("got a peak of %d MiB, %v and %v, want at most the node, and the other runs untouched", n.peak/mib, n.results[stated],
			n.results[small])
	}
	for _, result := range n.results[r] {
		want := sheaf.OutcomeLost
		if result.Partition < 3 {
			want = sheaf.OutcomeSucceeded
		}
		if result.Outcome != want {
			t.Errorf("partition %d: got %v, want %v", result.Partition, result.Outcome, want)
		}
	}
	if got := n.Slots(r); got != 4 {
		t.Errorf("got %d slots, want 4", got)
	}
}

func TestTasksThatMustNotRepeat(t *testing.T) {
	n := newMeasuredNode()
	r := n.add(spec("r", unstated, func(s *Spec) { s.Measured.OneAttempt = true }), 30, growsLate)
	if n.advance(20 * time.Second); n.count(r, sheaf.FailPreempted) > 0 || n.count(r, sheaf.FailMemory) == 0 {
		t.Errorf("one attempt: got %d preempted and %d failed, want only failures", n.count(r, sheaf.FailPreempted), n.count(r, sheaf.FailMemory))
	}
	n = newMeasuredNode()
	r = n.add(spec("r", unstated, func(s *Spec) { s.Measured.Preemptible = false }), 30, growsLate)
	if n.advance(20 * time.Second); n.count(r, sheaf.FailNone) != 30 {
		t.Errorf("without enforced limits: got %d successes, want all 30", n.count(r, sheaf.FailNone))
	}
}

func TestStatedMemoryIsTakenBack(t *testing.T) {
	n := newMeasuredNode()
	large := n.add(spec("large", unstated), 3, behavior{time.Hour, computes, holds(1800 * mib)})
	n.advance(time.Second)
	stated := n.add(spec("stated", func(s *Spec) { s.Need = Need{CPU: 100, Memory: 1500 * mib} }), 1,
		behavior{time.Second, waits, holds(1500 * mib)})
	n.advance(2 * time.Second)
	if n.count(stated, sheaf.FailNone) != 1 || n.count(large, sheaf.FailPreempted) != 1 || n.peak > 4096*mib {
		t.Errorf("got %v, %v and a peak of %d MiB, want one task preempted before the stated one starts", n.results[stated], n.results[large],
			n.peak/mib)
	}
}

// TestKernelIsFasterThanSamples: such a task costs no attempt until it has had the node to itself.
func TestKernelIsFasterThanSamples(t *testing.T) {
	n := newMeasuredNode()
	r := n.add(spec("r", unstated), 100, behavior{duration: time.Hour, isBusy: computes})
	for len(n.results[r]) < 20 && n.count(r, sheaf.FailMemory) == 0 {
		n.advance(time.Millisecond)
		for e := range n.running {
			n.end(e, &driverpb.Exited{Signal: "SIGKILL", OutOfMemory: true, PeakMemoryBytes: 300 * mib})
		}
	}
	first, last := n.results[r][0], n.results[r][len(n.results[r])-1]
	if first.Failure != sheaf.FailPreempted || last.Failure != sheaf.FailMemory || !strings.Contains(last.Text.Message, "the node has 4GiB") {
		t.Errorf("got %v first and %v last, want a preemption and a failure with the node's size", first.Text, last.Text)
	}
}
