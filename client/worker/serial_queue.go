package worker

import (
	"context"
	"sync"

	"github.com/sheaf-run/agent/internal/wait"
)

// serialQueue runs functions off the loop, one at a time and in the order in which they were added.
type serialQueue struct {
	mu   sync.Mutex
	jobs []func()
	wake chan struct{} // of size 1
}

func newSerialQueue() *serialQueue { return &serialQueue{wake: make(chan struct{}, 1)} }

// add queues a job. It never blocks.
func (q *serialQueue) add(job func()) {
	q.mu.Lock()
	q.jobs = append(q.jobs, job)
	q.mu.Unlock()
	wait.Notify(q.wake)
}

// run runs jobs until ctx is done and the queue is empty.
func (q *serialQueue) run(ctx context.Context) {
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
