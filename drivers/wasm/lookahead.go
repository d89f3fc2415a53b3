package wasm

import (
	"slices"
	"time"
)

const (
	// maxAhead is how many executions may wait in a worker's pipe. Their frames must fit into it together, so that
	// sending never blocks.
	maxAhead      = 8
	maxAheadFrame = readBuffer / 2 / maxAhead
	// aheadFor bounds the time that the executions in the pipe will take together.
	aheadFor = time.Millisecond
)

// sendAhead sends further executions to a worker that has just begun one. A short execution takes less time than the
// switch to the driver and back, and on a busy machine the worker would wait for the driver most of the time.
func (p *pool) sendAhead(c *child) {
	if c.took <= 0 || c.took > aheadFor {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	most := min(maxAhead, int(aheadFor/c.took))
	if len(c.ahead) > most/2 { // one write sends several
		return
	}
	c.buf = c.buf[:0]
	for left := len(p.queue) / p.lanes; left > 0 && len(c.ahead) < most; left-- { // the others are for other workers
		i := p.pick(c)
		if i < 0 || !c.holds(p.queue[i].run.module.digest) {
			break
		}
		e := p.queue[i]
		e.run.number = c.claims.offer()
		before := len(c.buf)
		if c.buf = appendFrame(c.buf, kindRun, e.run.append); len(c.buf)-before > maxAheadFrame {
			c.buf, e.run.number = c.buf[:before], 0
			break
		}
		c.use(e.run.module.digest)
		p.queue = slices.Delete(p.queue, i, i+1)
		c.ahead = append(c.ahead, e)
	}
	if len(c.buf) > 0 {
		_, _ = c.commands.Write(c.buf) // if the worker is dead, its present execution shows it, and these are taken back
	}
	p.tick()
}

// takeBack returns to the queue what a worker has not begun. The caller holds mu.
func (p *pool) takeBack(c *child) {
	if len(c.ahead) == 0 {
		return
	}
	var back, begun []*execution
	for _, e := range c.ahead {
		if c.claims.take(e.run.number) {
			e.run.number = 0
			back = append(back, e)
		} else {
			begun = append(begun, e)
		}
	}
	c.ahead = begun
	back = slices.DeleteFunc(back, p.wake)
	p.queue = slices.Insert(p.queue, 0, back...)
	p.grow()
	p.tick()
}

// behind reports whether executions wait behind others. The caller holds mu.
func (p *pool) behind() bool {
	for c := range p.busy {
		if len(c.ahead) > 0 {
			return true
		}
	}
	return false
}

// isolate takes back what waits behind an execution, so that the end of its worker ends nothing else. It returns the
// worker if the execution was sent to one. over says that the execution has ended: its worker has begun another. The
// caller holds e.mu.
func (p *pool) isolate(e *execution) (c *child, over bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c, s := range p.busy {
		if s.execution != e && !slices.Contains(c.ahead, e) {
			continue
		}
		p.takeBack(c)
		at := slices.Index(c.ahead, e)
		if at < 0 && e.child == nil { // it is not sent yet, in the queue again, or over
			return nil, false
		}
		return c, at+1 < len(c.ahead)
	}
	return nil, false
}
