package execution

import (
	"testing"
	"time"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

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
				t.Errorf("got %d concurrent tasks and %d preempted, want %d to %d and none", got, n.count(r, sheaf.FailPreempted),
					tt.min, tt.max)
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

	n = newMeasuredNode()
	r = n.add(spec("r", unstated), 100, behavior{duration: time.Hour, isBusy: func(age time.Duration) bool { return age < 3*time.Second }})
	for n.widest[r] < 4 {
		n.advance(time.Millisecond)
	}
	if n.Width(r).Settled {
		t.Error("got a settled width that has just grown")
	}
}

func TestThrottledStartAfterDriverHasEnded(t *testing.T) {
	n := newMeasuredNode()
	addPreparedRun(n.Core, spec("r", unstated, func(s *Spec) { s.Stages = true }), 4, t0)
	staging, now := effects(n.Core, t0).Stage, t0.Add(2*slowStaging)
	n.Sampled("mock", nil, 4096*mib, 2*slowStaging, now)
	for _, e := range append(staging, effects(n.Core, now).Stage...) {
		n.Staged(e, now)
	}
	started := effects(n.Core, now).Start
	n.Unprepare("mock")
	for _, e := range started {
		exit(n.Core, e)
	}
	if fx := effects(n.Core, now); len(started) != 2 || len(fx.Prepare) != 1 {
		t.Errorf("got %d starts and then %d preparations, want 2, and 1 for the staged executions", len(started), len(fx.Prepare))
	}
}

// TestWidthOfWorkers: workers that waited while they loaded, or had short items, were started until the node was full.
func TestWidthOfWorkers(t *testing.T) {
	const step, load = 10 * time.Millisecond, time.Second
	for name, tt := range map[string]struct {
		item   time.Duration
		isBusy bool
		want   int
	}{
		"computing":       {200 * time.Millisecond, true, 2},
		"short computing": {2 * step, true, 2},
		"waiting":         {200 * time.Millisecond, false, 40},
		"short waiting":   {2 * step, false, 40},
	} {
		t.Run(name, func(t *testing.T) {
			n, readyAt := newMeasuredNode(), map[*Worker]time.Time{}
			n.behaviors[addPreparedRun(n.Core, spec("r", unstated, func(s *Spec) { s.WorkerKey = "k" }), 100_000, t0)] =
				behavior{duration: tt.item}
			for ; n.now.Sub(t0) < 7*load; n.now = n.now.Add(step) {
				n.applyEffects()
				var samples []Sample
				for e := range n.running {
					if readyAt[e.Worker].IsZero() {
						readyAt[e.Worker] = n.now.Add(load)
						n.AwaitWorker(e)
					}
					samples = append(samples, Sample{Worker: e.Worker, Busy: tt.isBusy && e.Phase == Running, Memory: mib})
					if e.Phase == Running && n.now.Sub(e.Started) >= tt.item {
						n.end(e, &driverpb.Exited{})
					} else if e.Phase == Staging && n.now.After(readyAt[e.Worker]) {
						samples[len(samples)-1].Busy = tt.isBusy
						n.WorkerReady(e, load, n.now)
					}
				}
				n.Sampled("mock", samples, 4096*mib, step, n.now)
			}
			if len(readyAt) != tt.want {
				t.Errorf("got %d workers, want %d", len(readyAt), tt.want)
			}
		})
	}
}
