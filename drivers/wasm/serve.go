package wasm

import (
	"fmt"
	"slices"
	"time"
)

// startTimeout is how long a worker may take to become ready. If the compile cache is lost, it compiles a
// module in this time.
const startTimeout = compileTimeout

// runWorker starts a worker that serves the queue.
func (p *pool) runWorker() {
	defer p.workers.Done()
	c, err := p.newWorker()
	if err != nil {
		p.mu.Lock()
		p.live--
		var e *execution
		if len(p.queue) > 0 {
			e, p.queue = p.queue[0], p.queue[1:]
		}
		p.scheduleCheck()
		p.mu.Unlock()
		if e != nil {
			e.reject(err)
		}
		return
	}
	for e := p.next(c); e != nil; e = p.next(c) {
		outcome := e.runOn(c)
		p.mu.Lock()
		delete(p.busy, c)
		if outcome == workerDiedEarly {
			p.queue = slices.Insert(p.queue, 0, e)
		}
		p.mu.Unlock()
		if outcome != workerAlive {
			break
		}
	}
	c.close()
	p.mu.Lock()
	p.retract(c)
	lost := c.pipelined
	p.live--
	p.grow()
	p.scheduleCheck()
	p.mu.Unlock()
	c.claims.close()
	for _, e := range lost {
		e.startTime = time.Now()
		e.finish(e.crashedExit(c, false))
	}
}

// newWorker starts a worker, waits until it is ready, and loads the first module that it needs, so that the
// start does not count as time of an execution.
func (p *pool) newWorker() (*workerProcess, error) {
	p.mu.Lock()
	a := p.scope
	var first *execution
	if len(p.queue) > 0 {
		first = p.queue[0]
	}
	p.mu.Unlock()
	setup := setupMessage{confine: a != nil}
	if a != nil {
		setup.readOnly, setup.writable = a.readOnly, a.writable
	}
	c, err := p.spawner.spawn(setup)
	if err != nil {
		return nil, err
	}
	c.scope = a
	timeout := time.AfterFunc(startTimeout, c.kill)
	defer timeout.Stop()
	err = c.awaitReady()
	if err == nil && first != nil {
		// If a module cannot be loaded, its execution reports the error.
		_, err = c.load(first.run.module)
		c.touchModule(first.run.module.digest)
	}
	if err != nil {
		c.close()
		c.claims.close()
		return nil, fmt.Errorf("start wasm worker: %w (%s)", err, c.exitInfo().message)
	}
	return c, nil
}

// maxQueueScan is how far into the queue a worker searches for an execution of a module that it holds. If it finds
// none, it takes the first.
const maxQueueScan = 16

// next waits for the worker's next execution; nil terminates the worker.
func (p *pool) next(c *workerProcess) *execution {
	p.mu.Lock()
	if len(c.pipelined) > 0 {
		e := c.pipelined[0]
		c.pipelined = c.pipelined[1:]
		p.assign(c, e)
		p.mu.Unlock()
		return e
	}
	if p.closed {
		p.mu.Unlock()
		return nil
	}
	if len(p.queue) > 0 {
		i := p.pickQueued(c)
		if i < 0 {
			p.mu.Unlock()
			return nil // it cannot access the mounts of the waiting ones, and a new worker can
		}
		e := p.queue[i]
		p.queue = slices.Delete(p.queue, i, i+1)
		p.assign(c, e)
		p.mu.Unlock()
		return e
	}
	c.idleSince = time.Now()
	p.idle = append(p.idle, c)
	p.reapAfter(p.idleAfter)
	p.mu.Unlock()
	return <-c.wake
}

func (p *pool) pickQueued(c *workerProcess) int {
	first := -1
	for i, e := range p.queue[:min(len(p.queue), maxQueueScan)] {
		if !c.scope.covers(e.requiredMounts) {
			continue
		}
		if c.hasModule(e.run.module.digest) {
			return i
		}
		if first < 0 {
			first = i
		}
	}
	return first
}
