package wasm

import (
	"slices"
	"time"
)

const (
	// maxPipelined is how many executions may wait in a worker's pipe. Their frames must fit into it together, so that
	// sending never blocks.
	maxPipelined      = 8
	maxPipelinedFrame = readBuffer / 2 / maxPipelined
	// maxPipelineTime bounds the time that the executions in the pipe will take together.
	maxPipelineTime = time.Millisecond
)

// fillPipeline sends further executions to a worker that has just started one. A short execution takes less time than the
// switch to the driver and back, and on a busy machine the worker would wait for the driver most of the time.
func (p *pool) fillPipeline(c *workerProcess) {
	if c.lastDuration <= 0 || c.lastDuration > maxPipelineTime {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	limit := min(maxPipelined, int(maxPipelineTime/c.lastDuration))
	if len(c.pipelined) > limit/2 { // one write sends several
		return
	}
	c.buf = c.buf[:0]
	for left := len(p.queue) / p.lanes; left > 0 && len(c.pipelined) < limit; left-- { // the others are for other workers
		i := p.pickQueued(c)
		if i < 0 || !c.hasModule(p.queue[i].run.module.digest) {
			break
		}
		e := p.queue[i]
		e.run.number = c.claims.offer()
		before := len(c.buf)
		c.buf = appendFrame(c.buf, kindRun, e.run.append)
		if len(c.buf)-before > maxPipelinedFrame {
			c.buf, e.run.number = c.buf[:before], 0
			break
		}
		c.touchModule(e.run.module.digest)
		p.queue = slices.Delete(p.queue, i, i+1)
		c.pipelined = append(c.pipelined, e)
	}
	if len(c.buf) > 0 {
		_, _ = c.commands.Write(c.buf) // if the worker is dead, its present execution shows it, and these are retracted
	}
	p.scheduleCheck()
}

// retract returns to the queue what a worker has not started. The caller holds mu.
func (p *pool) retract(c *workerProcess) {
	if len(c.pipelined) == 0 {
		return
	}
	var retracted, started []*execution
	for _, e := range c.pipelined {
		if c.claims.take(e.run.number) {
			e.run.number = 0
			retracted = append(retracted, e)
		} else {
			started = append(started, e)
		}
	}
	c.pipelined = started
	retracted = slices.DeleteFunc(retracted, p.dispatchToIdle)
	p.queue = slices.Insert(p.queue, 0, retracted...)
	p.grow()
	p.scheduleCheck()
}

// hasPipelined reports whether executions wait behind others. The caller holds mu.
func (p *pool) hasPipelined() bool {
	for c := range p.busy {
		if len(c.pipelined) > 0 {
			return true
		}
	}
	return false
}

// isolate retracts the executions pipelined behind e, so that killing its worker affects no others. It returns the
// worker if the execution was sent to one. finished means that its worker has already started another execution. The
// caller holds e.mu.
func (p *pool) isolate(e *execution) (c *workerProcess, finished bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c, s := range p.busy {
		if s.execution != e && !slices.Contains(c.pipelined, e) {
			continue
		}
		p.retract(c)
		index := slices.Index(c.pipelined, e)
		if index < 0 && e.worker == nil { // it is not sent yet, in the queue again, or over
			return nil, false
		}
		return c, index+1 < len(c.pipelined)
	}
	return nil, false
}
