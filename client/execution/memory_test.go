package execution

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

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
	r := n.add(spec("r", unstated, withPeers, withOneAttempt), 30, growsLate)
	if n.advance(20 * time.Second); n.count(r, sheaf.FailPreempted) > 0 || n.count(r, sheaf.FailMemory) == 0 {
		t.Errorf("one attempt: got %d preempted and %d failed, want only failures", n.count(r, sheaf.FailPreempted),
			n.count(r, sheaf.FailMemory))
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
		t.Errorf("got %v, %v and a peak of %d MiB, want one task preempted before the stated one starts", n.results[stated],
			n.results[large], n.peak/mib)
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
	if first.Failure != sheaf.FailPreempted || last.Failure != sheaf.FailMemory ||
		!strings.Contains(last.Text.Message, "the node has 4GiB") {
		t.Errorf("got %v first and %v last, want a preemption and a failure with the node's size", first.Text, last.Text)
	}
}

func TestKilledWorkerIsNotRepeatedForever(t *testing.T) {
	n, seen := newMeasuredNode(), 0
	r := addPreparedRun(n.Core, spec("r", unstated, func(s *Spec) { s.WorkerKey = "w" }), 2, t0)
	for range 20 {
		fx := effects(n.Core, t0)
		for _, w := range fx.StopWorker {
			n.WorkerStopped(w)
		}
		for _, e := range fx.Start {
			n.Sampled("mock", []Sample{{Worker: e.Worker, Busy: true, Memory: 1500 * mib}}, 1024*mib, time.Second, t0)
			n.end(e, &driverpb.Exited{Signal: "SIGKILL", OutOfMemory: true, PeakMemoryBytes: 2000 * mib})
			n.Stored(e)
		}
		n.requeue(r, &seen)
	}
	if got := n.count(r, sheaf.FailMemory); got != 2 {
		t.Errorf("got %d failures and %d preemptions, want 2 failures", got, n.count(r, sheaf.FailPreempted))
	}
}

func TestGuaranteeTakesUnusedGrants(t *testing.T) {
	n := newMeasuredNode()
	large := n.add(spec("large", unstated), 1, behavior{time.Second, computes, holds(3000 * mib)})
	n.advance(2 * time.Second)
	n.behaviors[large] = behavior{time.Hour, computes, holds(10 * mib)}
	n.Assign(assign("large", 1, 1), n.now)
	n.advance(time.Second)
	owner := n.add(spec("owner", reserves(2000*mib)), 1, behavior{time.Second, waits, holds(mib)})
	n.Guarantee(&wire.Guarantees{Runs: []*wire.Guarantees_Run{{Run: "owner", Executions: 1}}}, n.now)
	if n.advance(time.Second); n.widest[owner] != 1 || n.count(large, sheaf.FailPreempted) > 0 {
		t.Errorf("got %d guaranteed tasks and %v, want 1 without a preemption", n.widest[owner], n.results[large])
	}
}

func TestPeersStartDespiteTheEstimate(t *testing.T) {
	n := newMeasuredNode()
	r := n.add(spec("r", unstated, withPeers), 5, behavior{time.Hour, waits, func(age time.Duration) int64 {
		if age < time.Second {
			return 1500 * mib
		}
		return mib
	}})
	if n.advance(4 * stallTimeout); n.widest[r] != 5 || len(n.results[r]) > 0 {
		t.Errorf("got %d concurrent tasks and %v, want all 5", n.widest[r], n.results[r])
	}
}

func TestLongTasksKeepTheEstimate(t *testing.T) {
	n := newMeasuredNode()
	r := n.add(spec("r", unstated, withPeers), 60, behavior{time.Minute, waits, func(age time.Duration) int64 {
		return growsLate.memory(age - 40*time.Second)
	}})
	if got := n.finish(t, r, 60); got > 40 {
		t.Errorf("got %d preemptions, want only those of the first 40 tasks", got)
	}
}

func TestSlowGrowthIsPreemptedRarely(t *testing.T) {
	n := newMeasuredNode()
	r := n.add(spec("r", unstated), 1, behavior{100 * time.Second, computes, func(age time.Duration) int64 {
		return int64(age/(50*time.Millisecond)) * mib
	}})
	n.add(spec("stated", reserves(128*mib)), 1_000_000, behavior{5 * time.Second, waits, holds(mib)})
	if got := n.finish(t, r, 1); got > 5 {
		t.Errorf("got %d preemptions, want at most 5", got)
	}
}

func TestOutlierDoesNotIdleTheNode(t *testing.T) {
	n := newMeasuredNode()
	n.add(spec("long", reserves(1000*mib)), 1, behavior{24 * time.Hour, waits, holds(mib)})
	r := n.add(spec("r", unstated), 100, behavior{time.Second, computes, holds(10 * mib)})
	n.advance(200 * time.Millisecond)
	for e := range n.running {
		if e.Run == r && e.Partition == 0 {
			n.end(e, &driverpb.Exited{Signal: "SIGKILL", OutOfMemory: true, PeakMemoryBytes: 2800 * mib})
		}
	}
	n.finish(t, r, 100)
}

// TestKernelKills: only a task that the default would have killed before, and that may fit later, runs again at no cost.
func TestKernelKills(t *testing.T) {
	for name, tt := range map[string]struct {
		isAlone, isUnenforced bool
		want                  []sheaf.FailureKind
	}{
		"alone":                  {isAlone: true, want: []sheaf.FailureKind{sheaf.FailMemory}},
		"without enforced limit": {isUnenforced: true, want: []sheaf.FailureKind{sheaf.FailMemory}},
		"beside a stated task":   {want: []sheaf.FailureKind{sheaf.FailPreempted, sheaf.FailPreempted, sheaf.FailMemory}},
	} {
		n, seen := newMeasuredNode(), 0
		if !tt.isAlone {
			n.add(spec("stated", reserves(100*mib)), 1, behavior{time.Hour, waits, holds(mib)})
		}
		r := n.add(spec("r", unstated, func(s *Spec) { s.Measured.Preemptible = !tt.isUnenforced }), 1,
			behavior{time.Hour, waits, holds(mib)})
		var got []sheaf.FailureKind
		for range 5 {
			for e := range n.running {
				if e.Run == r {
					n.end(e, &driverpb.Exited{Signal: "SIGKILL", OutOfMemory: true, PeakMemoryBytes: 1000 * mib})
					got = append(got, e.Result.Failure)
				}
			}
			n.requeue(r, &seen)
			n.applyEffects()
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: got %v, want %v", name, got, tt.want)
		}
	}
}

func TestOtherProgramsTakeTheMemory(t *testing.T) {
	n := newMeasuredNode()
	r := n.add(spec("r", unstated), 2, behavior{time.Hour, computes, holds(500 * mib)})
	n.advance(time.Second)
	n.Sampled("mock", nil, 10*mib, time.Second, n.now)
	if n.applyEffects(); len(n.results[r]) != 1 || n.results[r][0].Partition != 1 || n.count(r, sheaf.FailPreempted) != 1 {
		t.Errorf("got %v, want only the younger task preempted", n.results[r])
	}
}

func TestWorkersOutgrowTheNode(t *testing.T) {
	n := newMeasuredNode()
	addPreparedRun(n.Core, spec("r", unstated, func(s *Spec) { s.WorkerKey = "w" }), 2, t0)
	var samples []Sample
	for _, e := range effects(n.Core, t0).Start {
		samples = append(samples, Sample{Worker: e.Worker, Busy: true, Memory: 2000 * mib})
	}
	n.Sampled("mock", samples, 4096*mib, time.Second, t0)
	if got := effects(n.Core, t0).Stop; len(samples) != 2 || len(got) != 1 {
		t.Errorf("got %d of %d workers stopped, want 1 of 2", len(got), len(samples))
	}
}

// TestStatedTaskStartsBesideUnenforcedOnes: nothing could preempt those, and they have never delayed it.
func TestStatedTaskStartsBesideUnenforcedOnes(t *testing.T) {
	n := newMeasuredNode()
	n.add(spec("large", unstated, func(s *Spec) { s.Measured.Preemptible = false }), 1, behavior{time.Hour, computes, holds(3000 * mib)})
	n.advance(time.Second)
	stated := n.add(spec("stated", reserves(2000*mib)), 1, behavior{time.Second, waits, holds(mib)})
	if n.advance(2 * time.Second); n.count(stated, sheaf.FailNone) != 1 {
		t.Errorf("got %v, want a success", n.results[stated])
	}
}

func withOneAttempt(s *Spec) { s.Measured.OneAttempt = true }

// spikesEarly is a task that needs much memory only for its first second.
func spikesEarly(age time.Duration) int64 {
	if age < time.Second {
		return 2000 * mib
	}
	return mib
}

// TestEarlySpikeIsForgotten: the peak of one long task counted for all others until it ended, so that none of them began.
func TestEarlySpikeIsForgotten(t *testing.T) {
	for _, tt := range []struct {
		hasOneAttempt bool
		want          int
	}{{false, 30}, {true, 0}} {
		n := newMeasuredNode()
		r := n.add(spec("r", unstated, func(s *Spec) { s.Measured.OneAttempt = tt.hasOneAttempt }), 1,
			behavior{time.Hour, waits, spikesEarly})
		n.advance(2 * time.Second)
		n.ownBehaviors[n.lastBegun], n.behaviors[r] = behavior{time.Hour, waits, holds(mib)}, behavior{time.Second, waits, holds(mib)}
		n.Assign(assign("r", 1, 30), n.now)
		if n.advance(25 * time.Second); n.count(r, sheaf.FailNone) != tt.want {
			t.Errorf("one attempt %v: got %d short tasks, want %d", tt.hasOneAttempt, n.count(r, sheaf.FailNone), tt.want)
		}
	}
}

// TestTasksThatAllSpike: each new task is expected to spike too, although no task has ended.
func TestTasksThatAllSpike(t *testing.T) {
	n := newMeasuredNode()
	r := n.add(spec("r", unstated), 1, behavior{time.Hour, waits, spikesEarly})
	n.advance(time.Second)
	n.Assign(assign("r", 1, 4), n.now)
	if n.advance(time.Minute); n.widest[r] != 5 || len(n.results[r]) > 0 {
		t.Errorf("got %d concurrent tasks and %v, want all 5, and none preempted", n.widest[r], n.results[r])
	}
}

// TestOneAttemptWidensAfterSuccesses: tasks that first waited for a download all began together, and most then failed for memory.
func TestOneAttemptWidensAfterSuccesses(t *testing.T) {
	n := newMeasuredNode()
	r := n.add(spec("r", unstated, withOneAttempt), 30, behavior{20 * time.Second, waits, func(age time.Duration) int64 {
		if age < 15*time.Second {
			return mib
		}
		return 700 * mib
	}})
	if n.advance(19 * time.Second); n.widest[r] != 2 {
		t.Fatalf("got %d concurrent tasks before the first success, want 2", n.widest[r])
	}
	if n.advance(3 * time.Minute); n.count(r, sheaf.FailNone) != 30 || n.widest[r] != 5 {
		t.Errorf("got %d successes with %d concurrent tasks, want 30 with the 5 that fit", n.count(r, sheaf.FailNone), n.widest[r])
	}
}

// TestOneAttemptWidensSlowlyWithoutExits: such tasks may wait for each other.
func TestOneAttemptWidensSlowlyWithoutExits(t *testing.T) {
	for _, tt := range []struct {
		isBusy func(time.Duration) bool
		want   int
	}{{waits, 5}, {computes, 2}} {
		n := newMeasuredNode()
		r := n.add(spec("r", unstated, withOneAttempt), 30, behavior{duration: time.Hour, isBusy: tt.isBusy})
		if n.advance(3*stallTimeout + time.Second); n.widest[r] != tt.want {
			t.Errorf("got %d concurrent tasks, want %d", n.widest[r], tt.want)
		}
	}
}

// TestLeakSparesSteadyTask: the youngest task failed for the leak of another job, although it was steady and had one attempt.
func TestLeakSparesSteadyTask(t *testing.T) {
	leaks := func(age time.Duration) int64 { return int64(age/(10*time.Millisecond)) * mib }
	for name, tt := range map[string]struct {
		delay            time.Duration // of the younger task
		memory           func(time.Duration) int64
		olderAttempts    func(*Spec)
		wantOlderStopped bool
	}{
		"steady":             {time.Second, holds(1000 * mib), func(*Spec) {}, true},
		"steady and young":   {24 * time.Second, holds(1000 * mib), func(*Spec) {}, true},
		"both with one":      {time.Second, holds(1000 * mib), withOneAttempt, true},
		"growing slowly":     {time.Second, func(age time.Duration) int64 { return 700*mib + leaks(age)/10 }, func(*Spec) {}, true},
		"growing as quickly": {time.Second, leaks, func(*Spec) {}, false},
	} {
		n := newMeasuredNode()
		older := n.add(spec("older", unstated, tt.olderAttempts), 1, behavior{time.Hour, waits, leaks})
		n.advance(tt.delay)
		younger := n.add(spec("younger", unstated, withOneAttempt), 1, behavior{time.Hour, waits, tt.memory})
		for len(n.results) == 0 {
			n.advance(50 * time.Millisecond)
		}
		if got := len(n.results[older]) == 1; got != tt.wantOlderStopped || len(n.results) != 1 {
			t.Errorf("%s: got %d older and %d younger tasks stopped, want only the older one: %v", name, len(n.results[older]),
				len(n.results[younger]), tt.wantOlderStopped)
		}
	}
}
