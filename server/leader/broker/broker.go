// Package broker hands out evaluations: requests to decide the placements of a run. It decides their
// order, which is fair between namespaces and runs, and manages their leases. A run never has two evaluations at a time. They are created
// from the state when a leader starts, and live as long as its term. Queue is the pure core; Broker adds a lock and a clock.
package broker

import (
	"context"
	"sync"
	"time"

	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

// Broker is a Queue with a lock, a clock and waiting.
type Broker struct {
	mu    sync.Mutex
	queue *Queue
	wake  chan struct{} // of size 1: there may be something to hand out
}

// New returns an empty broker.
func New() *Broker { return &Broker{queue: NewQueue(), wake: make(chan struct{}, 1)} }

// Enqueue requests an evaluation of a run now.
func (b *Broker) Enqueue(run sheaf.RunID, weight Weight) {
	b.mu.Lock()
	b.queue.Enqueue(run, weight)
	b.mu.Unlock()
	wait.Notify(b.wake)
}

// EnqueueAfter requests an evaluation of a run once d has passed.
func (b *Broker) EnqueueAfter(run sheaf.RunID, weight Weight, d time.Duration) {
	b.mu.Lock()
	b.queue.EnqueueAt(run, weight, time.Now().Add(d))
	b.mu.Unlock()
	wait.Notify(b.wake)
}

// Forget drops a run that is over.
func (b *Broker) Forget(run sheaf.RunID) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.queue.Forget(run)
}

// Next waits for an evaluation and leases it. Several callers may wait concurrently.
func (b *Broker) Next(ctx context.Context) (Lease, error) {
	for {
		b.mu.Lock()
		l, ok, wake := b.queue.Next(time.Now())
		b.mu.Unlock()
		if ok {
			wait.Notify(b.wake) // there may be another one for the next caller
			return l, nil
		}
		var timer <-chan time.Time
		if !wake.IsZero() {
			timer = time.After(time.Until(wake))
		}
		select {
		case <-ctx.Done():
			return Lease{}, ctx.Err()
		case <-b.wake:
		case <-timer:
		}
	}
}

// Ack ends an evaluation that placed that many executions.
func (b *Broker) Ack(l Lease, placed int) {
	b.mu.Lock()
	b.queue.Ack(l, placed)
	b.mu.Unlock()
	wait.Notify(b.wake)
}

// Nack ends an evaluation that failed.
func (b *Broker) Nack(l Lease, cause string) {
	b.mu.Lock()
	b.queue.Nack(l, time.Now(), cause)
	b.mu.Unlock()
	wait.Notify(b.wake)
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
