package wasm

import (
	"slices"
	"sync"
	"time"
)

const (
	// maxWorkers bounds the processes; further executions wait.
	maxWorkers = 1024
	// lastWorkerIdleFactor is how many times IdleAfter the last idle worker is kept.
	lastWorkerIdleFactor = 12
	// maxStartAttempts is how often an execution is given to a worker that turns out to be dead before it is
	// abandoned.
	maxStartAttempts = 3
)

// pool assigns executions to workers. It has Options.Lanes lanes for short executions. A worker whose
// execution waits or takes long leaves its lane, and another worker is started if executions wait. So a
// thousand concurrent short executions need two processes, and ten long ones get ten.
type pool struct {
	spawner   *spawner
	lanes     int
	idleAfter time.Duration
	slowAfter time.Duration // a test sets it

	mu             sync.Mutex
	closed         bool
	queue          []*execution
	idle           []*workerProcess // most recently used last
	live           int              // running, idle and starting workers
	busy           map[*workerProcess]*assignment
	scope          *accessScope // nil: workers are not confined
	checkScheduled bool
	reaper         *time.Timer
	workers        sync.WaitGroup
}

func newPool(s *spawner, lanes int, idleAfter time.Duration) *pool {
	p := &pool{spawner: s, lanes: lanes, idleAfter: idleAfter, slowAfter: slowAfter, busy: map[*workerProcess]*assignment{}}
	if canConfine() {
		p.scope = &accessScope{}
	}
	return p
}

// submit has the execution run as soon as there is a worker.
func (p *pool) submit(e *execution) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.scope != nil && !p.scope.covers(e.requiredMounts) {
		p.scope = p.scope.extend(e.requiredMounts)
	}
	if p.dispatchToIdle(e) {
		return
	}
	p.queue = append(p.queue, e)
	p.retire(func(c *workerProcess) bool { return !c.scope.covers(e.requiredMounts) })
	p.grow()
	p.scheduleCheck()
}

// dispatchToIdle gives an execution to an idle worker, if there is one for it. The caller holds mu.
func (p *pool) dispatchToIdle(e *execution) bool {
	i := p.pickIdleWorker(e)
	if i < 0 {
		return false
	}
	c := p.idle[i]
	p.idle = slices.Delete(p.idle, i, i+1)
	p.assign(c, e)
	c.wake <- e
	return true
}

// retire terminates the idle workers for which shouldRetire reports true. The caller holds mu.
func (p *pool) retire(shouldRetire func(*workerProcess) bool) {
	p.idle = slices.DeleteFunc(p.idle, func(c *workerProcess) bool {
		if shouldRetire(c) {
			close(c.wake)
			return true
		}
		return false
	})
}

// pickIdleWorker returns the index of the best idle worker: one that holds the module, else the most recently used
// one. It returns -1 if none can access the mounts.
func (p *pool) pickIdleWorker(e *execution) int {
	best := -1
	for i, c := range slices.Backward(p.idle) {
		if !c.scope.covers(e.requiredMounts) {
			continue
		}
		if c.hasModule(e.run.module.digest) {
			return i
		}
		if best < 0 {
			best = i
		}
	}
	return best
}

// dequeue removes an execution from the queue and reports whether it was there.
func (p *pool) dequeue(e *execution) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.busy {
		if slices.Contains(c.pipelined, e) {
			p.retract(c)
		}
	}
	i := slices.Index(p.queue, e)
	if i < 0 {
		return false
	}
	p.queue = slices.Delete(p.queue, i, i+1)
	return true
}

// reapAfter schedules a check of the idle workers. The caller holds mu.
func (p *pool) reapAfter(d time.Duration) {
	if p.reaper == nil {
		p.reaper = time.AfterFunc(d, p.reap)
	}
}

// reap terminates the workers that have been idle for too long.
func (p *pool) reap() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.reaper = nil
	for len(p.idle) > 0 {
		c, keep := p.idle[0], p.idleAfter // the first has been idle longest
		if len(p.idle)+len(p.busy) == 1 {
			keep *= lastWorkerIdleFactor
		}
		if wait := keep - time.Since(c.idleSince); wait > 0 {
			p.reapAfter(wait)
			return
		}
		p.idle = p.idle[1:]
		close(c.wake)
	}
}

// close terminates the idle workers and waits for all. No execution may be submitted afterwards.
func (p *pool) close() {
	p.mu.Lock()
	p.closed = true
	p.retire(func(*workerProcess) bool { return true })
	if p.reaper != nil {
		p.reaper.Stop()
	}
	p.mu.Unlock()
	p.workers.Wait()
}
