package broker_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/sheaf-run/agent/server/leader/broker"
	"github.com/sheaf-run/agent/sheaf"
)

var t0 = time.Unix(1000, 0)

func newWeight(ns string, priority int) broker.Weight {
	return broker.Weight{Namespace: ns, Priority: priority}
}

// next leases an evaluation, or fails the test.
func next(t *testing.T, q *broker.Queue, now time.Time) broker.Lease {
	t.Helper()
	l, ok, wake := q.Next(now)
	if !ok {
		t.Fatalf("at %v: got nothing until %v, want an evaluation", now, wake)
	}
	return l
}

func TestOneEvaluationPerRun(t *testing.T) {
	q := broker.NewQueue()
	q.Enqueue("a", newWeight("x", 50))
	q.Enqueue("a", newWeight("x", 50))
	l := next(t, q, t0)
	if _, ok, _ := q.Next(t0); ok {
		t.Fatal("got two leases for one run, want one")
	}
	q.Enqueue("a", newWeight("x", 50)) // it changed meanwhile
	q.Ack(l, 1)
	l = next(t, q, t0)
	q.Ack(l, 1)
	if _, ok, _ := q.Next(t0); ok {
		t.Fatal("got another evaluation of an unchanged run, want none")
	}
}

// TestDelayedRequeue: a run that requests a later evaluation during its evaluation must not come back immediately. That
// would be a busy loop.
func TestDelayedRequeue(t *testing.T) {
	q := broker.NewQueue()
	q.Enqueue("a", newWeight("x", 50))
	l := next(t, q, t0)
	q.EnqueueAt("a", newWeight("x", 50), t0.Add(time.Minute))
	q.EnqueueAt("a", newWeight("x", 50), t0.Add(time.Second))
	q.EnqueueAt("a", newWeight("x", 50), t0.Add(time.Hour))
	q.Ack(l, 0)
	if _, ok, wake := q.Next(t0); ok || !wake.Equal(t0.Add(time.Second)) {
		t.Fatalf("got leased %t and next at %v, want false and the earliest requested time", ok, wake)
	}
	next(t, q, t0.Add(time.Second))
}

func TestLeaseExpires(t *testing.T) {
	q := broker.NewQueue()
	q.Enqueue("a", newWeight("x", 50))
	expired := next(t, q, t0)
	if _, ok, wake := q.Next(t0.Add(20 * time.Second)); ok || !wake.Equal(t0.Add(30*time.Second)) {
		t.Fatalf("during the lease: got leased %t and next after %v, want false and 30s", ok, wake.Sub(t0))
	}
	if _, ok, _ := q.Next(t0.Add(31 * time.Second)); ok {
		t.Fatal("after the lease: got the evaluation immediately, want a backoff")
	}
	current := next(t, q, t0.Add(32*time.Second))
	q.Enqueue("a", newWeight("x", 50))
	q.Ack(expired, 5)
	if _, ok, _ := q.Next(t0.Add(33 * time.Second)); ok {
		t.Error("after an ack of the expired lease: got a second lease, want the ack ignored")
	}
	q.Ack(current, 0)
}

func TestNackBackoff(t *testing.T) {
	q := broker.NewQueue()
	q.Enqueue("a", newWeight("x", 50))
	now := t0
	var delays []time.Duration
	for range 8 {
		l := next(t, q, now)
		q.Nack(l, now, "no quorum")
		q.Enqueue("a", newWeight("x", 50)) // a new request does not shorten the backoff
		_, ok, wake := q.Next(now)
		if ok {
			if len(q.Dead()) != 0 {
				t.Fatal("got an evaluation that is both dead and leased")
			}
			break
		}
		delays = append(delays, wake.Sub(now))
		now = wake
	}
	if got := fmt.Sprint(delays); got != "[250ms 500ms 1s 2s 4s 8s 16s]" {
		t.Errorf("got delays %s, want them to double from 250ms to 16s", got)
	}
}

func TestEnqueueRevivesDeadEvaluation(t *testing.T) {
	q := broker.NewQueue()
	q.Enqueue("a", newWeight("x", 50))
	now := t0
	for len(q.Dead()) == 0 {
		l := next(t, q, now)
		q.Nack(l, now, "no quorum")
		_, _, now = q.Next(now)
	}
	if d := q.Dead(); d[0].Run != "a" || d[0].Nacks != 8 || d[0].Cause != "no quorum" || q.LastError("a") != "no quorum" {
		t.Errorf("got dead evaluations %+v, want run a after 8 nacks for lack of a quorum", d)
	}
	q.Enqueue("a", newWeight("x", 50))
	next(t, q, t0)
}

// rounds lets every run place ten executions in each of its turns, for n turns in all.
func rounds(q *broker.Queue, n int) map[sheaf.RunID]int {
	turns := map[sheaf.RunID]int{}
	for range n {
		l, ok, _ := q.Next(t0)
		if !ok {
			break
		}
		turns[l.Run]++
		q.Enqueue(l.Run, newWeight("", 0)) // it has more to place
		q.Ack(l, 10)
	}
	return turns
}

func TestFairByNamespaceThenRun(t *testing.T) {
	q := broker.NewQueue()
	for _, r := range []sheaf.RunID{"a1", "a2", "a3"} {
		q.Enqueue(r, newWeight("a", 0))
	}
	q.Enqueue("b1", newWeight("b", 0))
	turns := rounds(q, 600)
	if got := fmt.Sprint(turns); got != "map[a1:100 a2:100 a3:100 b1:300]" {
		t.Errorf("got turns %s, want 300 for each namespace", got)
	}
	// A newcomer gets its share from now on, and nothing for the time before.
	q.Enqueue("c1", newWeight("c", 0))
	if got := rounds(q, 300)["c1"]; got < 99 || got > 101 {
		t.Errorf("the newcomer got %d of 300 turns, want a third", got)
	}
}

func TestPriorityWeights(t *testing.T) {
	q := broker.NewQueue()
	q.Enqueue("low", newWeight("a", 1))
	q.Enqueue("high", newWeight("a", 100))
	turns := map[sheaf.RunID]int{}
	for range 1210 {
		l := next(t, q, t0)
		turns[l.Run]++
		q.Enqueue(l.Run, newWeight("a", map[sheaf.RunID]int{"low": 1, "high": 100}[l.Run]))
		q.Ack(l, 10)
	}
	if turns["low"] < 100 || turns["low"] > 120 {
		t.Errorf("got turns %v, want about ten times as many for priority 100", turns)
	}
}

// TestQueueProperties: however the queue is used, no run is leased twice at a time, and no request is lost.
func TestQueueProperties(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		q := broker.NewQueue()
		now := t0
		leases := map[sheaf.RunID]broker.Lease{}
		since := map[sheaf.RunID]time.Time{}
		wanted := map[sheaf.RunID]bool{}
		run := rapid.SampledFrom([]sheaf.RunID{"a", "b", "c", "d"})
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			switch rapid.IntRange(0, 5).Draw(t, "step") {
			case 0, 1:
				r := run.Draw(t, "run")
				q.Enqueue(r, newWeight(string(r[0]&1), 10))
				wanted[r] = true
			case 2:
				l, ok, _ := q.Next(now)
				if ok {
					if _, twice := leases[l.Run]; twice && now.Before(since[l.Run].Add(30*time.Second)) {
						t.Fatalf("%s leased twice", l.Run)
					}
					leases[l.Run], since[l.Run] = l, now
					delete(wanted, l.Run)
				}
			case 3:
				r := run.Draw(t, "run")
				if l, ok := leases[r]; ok {
					q.Ack(l, 3)
					delete(leases, r)
				}
			case 4:
				r := run.Draw(t, "run")
				if l, ok := leases[r]; ok {
					q.Nack(l, now, "x")
					wanted[r] = true
					delete(leases, r)
				}
			case 5:
				now = now.Add(time.Duration(rapid.IntRange(0, 10).Draw(t, "seconds")) * time.Second)
			}
		}
		for r, l := range leases {
			q.Ack(l, 0)
			delete(leases, r)
		}
		now = now.Add(time.Hour)
		for {
			l, ok, _ := q.Next(now)
			if !ok {
				break
			}
			delete(wanted, l.Run)
			q.Ack(l, 0)
		}
		if len(wanted) > 0 {
			t.Fatalf("got lost requests %v, want none", wanted)
		}
	})
}

func TestBrokerWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := broker.New()
		got := make(chan sheaf.RunID, 3)
		ctx, cancel := context.WithCancel(t.Context())
		for range 2 {
			go func() {
				for {
					l, err := b.Next(ctx)
					if err != nil {
						return
					}
					got <- l.Run
					b.Ack(l, 0)
				}
			}()
		}
		synctest.Wait()
		start := time.Now()
		b.EnqueueAfter("later", newWeight("a", 1), time.Minute)
		b.Enqueue("now", newWeight("a", 1))
		if r := <-got; r != "now" || time.Since(start) != 0 {
			t.Errorf("got %s after %v, want now after 0s", r, time.Since(start))
		}
		if r := <-got; r != "later" || time.Since(start) != time.Minute {
			t.Errorf("got %s after %v, want later after 1m", r, time.Since(start))
		}
		cancel()
		synctest.Wait()
	})
}

func BenchmarkTenThousandRuns(b *testing.B) {
	q := broker.NewQueue()
	for i := range 10_000 {
		q.Enqueue(sheaf.RunID(fmt.Sprint("run", i)), newWeight(fmt.Sprint("ns", i%10), i%100+1))
	}
	for b.Loop() {
		l, ok, _ := q.Next(t0)
		if !ok {
			b.Fatal("empty")
		}
		q.Enqueue(l.Run, newWeight("", 50))
		q.Ack(l, 100)
	}
}
