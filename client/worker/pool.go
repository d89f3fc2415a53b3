package worker

// goDisk runs a disk job off the loop, when the pool has a free slot. The goroutine then waits for another job: growing the stack
// of a new one takes as long as a few system calls.
func (w *Worker) goDisk(job func()) {
	select {
	case w.handOff <- job:
		return
	default:
	}
	w.jobs.Go(func() {
		for {
			withSemaphore(w.pool, job)
			job = w.nextJob()
			if job == nil {
				return
			}
		}
	})
}

// nextJob waits for a disk job. It returns nil if enough goroutines are waiting, or when the loop has ended.
func (w *Worker) nextJob() func() {
	defer w.waiting.Add(-1)
	if int(w.waiting.Add(1)) > cap(w.pool) {
		return nil
	}
	select {
	case job := <-w.handOff:
		return job
	case <-w.done:
		return nil
	}
}

// goLimited runs a job off the loop, when the semaphore has a free slot.
func (w *Worker) goLimited(semaphore chan struct{}, job func()) {
	w.jobs.Go(func() { withSemaphore(semaphore, job) })
}

func withSemaphore(semaphore chan struct{}, job func()) {
	semaphore <- struct{}{}
	defer func() { <-semaphore }()
	job()
}
