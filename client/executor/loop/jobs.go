package loop

import (
	"runtime"
	"sync/atomic"
)

// Go runs a job off the loop.
func (l *Loop) Go(job func()) { l.jobs.Go(job) }

// GoLimited runs a job off the loop, when the semaphore has a free slot.
func (l *Loop) GoLimited(semaphore chan struct{}, job func()) {
	l.jobs.Go(func() { withSemaphore(semaphore, job) })
}

// Wait waits for all jobs.
func (l *Loop) Wait() { l.jobs.Wait() }

// DiskJobs returns how many jobs GoDisk runs concurrently.
func DiskJobs() int { return 2 * runtime.GOMAXPROCS(0) }

// diskPool reuses the goroutines of disk jobs, because growing the stack of a new one takes as long as a few system calls.
type diskPool struct {
	slots   chan struct{} // a semaphore
	handOff chan func()   // to the idle goroutines
	idle    atomic.Int32  // their number
}

// GoDisk runs a job that uses the local disk off the loop.
func (l *Loop) GoDisk(job func()) {
	select {
	case l.disk.handOff <- job:
		return
	default:
	}
	l.jobs.Go(func() {
		for job != nil {
			withSemaphore(l.disk.slots, job)
			job = l.disk.next(l.done)
		}
	})
}

// next waits for a job. It returns nil if enough goroutines are idle, or when done is closed.
func (p *diskPool) next(done <-chan struct{}) func() {
	defer p.idle.Add(-1)
	if int(p.idle.Add(1)) > cap(p.slots) {
		return nil
	}
	select {
	case job := <-p.handOff:
		return job
	case <-done:
		return nil
	}
}

func withSemaphore(semaphore chan struct{}, job func()) {
	semaphore <- struct{}{}
	defer func() { <-semaphore }()
	job()
}
