package worker

// do runs a disk job beside the loop, when there is a token for it. The goroutine then waits for another job: growing the
// stack of a new one takes as long as a few system calls.
func (w *Worker) do(job func()) {
	select {
	case w.handOff <- job:
		return
	default:
	}
	w.jobs.Go(func() {
		for {
			withToken(w.pool, job)
			if job = w.nextJob(); job == nil {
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

// doWith runs a job beside the loop, when one of the given tokens is free.
func (w *Worker) doWith(tokens chan struct{}, job func()) {
	w.jobs.Go(func() { withToken(tokens, job) })
}

func withToken(tokens chan struct{}, job func()) {
	tokens <- struct{}{}
	defer func() { <-tokens }()
	job()
}
