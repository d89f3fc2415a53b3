// Package broker hands out evaluations: requests to look at a run and decide about placements. It decides their
// order, which is fair between namespaces and runs, and manages their leases. A run never has two evaluations at
// once. They are made from the state when a leader starts, and live as long as its term. Queue is the pure core;
// Broker adds a lock and a clock.
package broker

import (
	"context"
	"sync"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// Broker is a Queue with a lock, a clock and waiting.
type Broker struct {
	mu    sync.Mutex
	queue *Queue
	wake  chan struct{} // of size 1: there may be something to hand out
}

// New makes an empty broker.
func New() *Broker { return &Broker{queue: NewQueue(), wake: make(chan struct{}, 1)} }

// Enqueue requests an evaluation of a run now.
func (b *Broker) Enqueue(run sheaf.RunID, weight Share) {
	b.mu.Lock()
	b.queue.Enqueue(run, weight)
	b.mu.Unlock()
	b.poke()
}

// EnqueueAfter requests an evaluation of a run once d has passed.
func (b *Broker) EnqueueAfter(run sheaf.RunID, weight Share, d time.Duration) {
	b.mu.Lock()
	b.queue.EnqueueAt(run, weight, time.Now().Add(d))
	b.mu.Unlock()
	b.poke()
}

// Forget drops a run that is over.
func (b *Broker) Forget(run sheaf.RunID) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.queue.Forget(run)
}

// Next waits for an evaluation and leases it. Several may wait at once.
func (b *Broker) Next(ctx context.Context) (Lease, error) {
	for {
		b.mu.Lock()
		l, ok, notBefore := b.queue.Next(time.Now())
		b.mu.Unlock()
		if ok {
			b.poke() // there may be another one for the next caller
			return l, nil
		}
		var timer <-chan time.Time
		if !notBefore.IsZero() {
			timer = time.After(time.Until(notBefore))
		}
		select {
		case <-ctx.Done():
			return Lease{}, ctx.Err()
		case <-b.wake:
		case <-timer:
		}
	}
}

// Extend gives a busy evaluator more time. It reports whether the lease holds.
func (b *Broker) Extend(l Lease) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.queue.Extend(l, time.Now())
}

// Ack ends an evaluation that placed that many executions.
func (b *Broker) Ack(l Lease, placed int) {
	b.mu.Lock()
	b.queue.Ack(l, placed)
	b.mu.Unlock()
	b.poke()
}

// Nack ends an evaluation that failed.
func (b *Broker) Nack(l Lease, cause string) {
	b.mu.Lock()
	b.queue.Nack(l, time.Now(), cause)
	b.mu.Unlock()
	b.poke()
}

// Dead returns the evaluations that were set aside because they failed too often.
func (b *Broker) Dead() []DeadEvaluation {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.queue.Dead()
}

// Evaluations returns all evaluations, by run.
func (b *Broker) Evaluations() []sheaf.Evaluation {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.queue.Evaluations()
}

// LastError returns why the last evaluation of a run failed, or "" if it did not.
func (b *Broker) LastError(run sheaf.RunID) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.queue.LastError(run)
}

func (b *Broker) poke() {
	select {
	case b.wake <- struct{}{}:
	default:
	}
}
