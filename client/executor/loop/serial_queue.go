package loop

import (
	"context"
	"sync"

	"github.com/sheaf-run/agent/internal/wait"
)

// SerialQueue runs functions off the loop, one at a time and in the order in which they were added.
type SerialQueue struct {
	mu   sync.Mutex
	jobs []func()
	wake chan struct{} // of size 1
}

// NewSerialQueue returns an empty queue.
func NewSerialQueue() *SerialQueue { return &SerialQueue{wake: make(chan struct{}, 1)} }

// Add queues a job. It never blocks.
func (q *SerialQueue) Add(job func()) {
	q.mu.Lock()
	q.jobs = append(q.jobs, job)
	q.mu.Unlock()
	wait.Notify(q.wake)
}

// Run runs jobs until ctx is done and the queue is empty.
func (q *SerialQueue) Run(ctx context.Context) {
	for {
		q.mu.Lock()
		jobs := q.jobs
		q.jobs = nil
		q.mu.Unlock()
		for _, job := range jobs {
			job()
		}
		if len(jobs) > 0 {
			continue
		}
		if ctx.Err() != nil {
			return
		}
		select {
		case <-q.wake:
		case <-ctx.Done():
		}
	}
}
