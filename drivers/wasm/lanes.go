package wasm

import "time"

const (
	// slowAfter is the age from which a running execution is checked while others wait, and the interval
	// between checks. If the execution is mostly waiting, another worker takes its lane. The time equals some
	// hundred short executions, and is small compared with the start of a process.
	slowAfter = 5 * time.Millisecond
	// minCPUFraction defines a waiting execution: it uses or awaits a CPU for less than one part in this
	// many of the time.
	minCPUFraction = 2
	// longAfter is when an execution leaves its lane in any case. Before that, more workers than CPUs
	// would only slow all of them down.
	longAfter = 250 * time.Millisecond
)

// assignment is the pool's data of a running execution.
type assignment struct {
	execution *execution
	since     time.Time
	slow      bool
	lastCheck time.Time     // last check
	cpuDemand time.Duration // the worker's CPU time at the last check
}

// assign records that the worker starts an execution. The caller holds mu.
func (p *pool) assign(c *workerProcess, e *execution) {
	p.busy[c] = &assignment{execution: e, since: time.Now()}
}

// markSlow checks which executions are slow. The caller holds mu.
func (p *pool) markSlow() {
	now := time.Now()
	for c, s := range p.busy {
		age := now.Sub(s.since)
		if age >= p.slowAfter && len(c.pipelined) > 0 {
			p.retract(c)
		}
		if s.slow || age < p.slowAfter {
			continue
		}
		demand := c.cpuDemand()
		blocked := !s.lastCheck.IsZero() && (demand-s.cpuDemand)*minCPUFraction < now.Sub(s.lastCheck)
		s.slow = blocked || age > longAfter
		s.lastCheck, s.cpuDemand = now, demand
	}
}

// grow starts workers while executions wait and lanes are free. The caller holds mu.
func (p *pool) grow() {
	if p.closed {
		return
	}
	slow := 0
	for _, s := range p.busy {
		if s.slow {
			slow++
		}
	}
	lanes := min(p.lanes, len(p.queue))
	for p.live-slow < lanes && p.live < maxWorkers {
		p.live++
		p.workers.Add(1)
		go p.runWorker()
	}
}

// scheduleCheck checks the workers at intervals while executions wait. The caller holds mu.
func (p *pool) scheduleCheck() {
	if p.checkScheduled || len(p.queue) == 0 && !p.hasPipelined() {
		return
	}
	p.checkScheduled = true
	time.AfterFunc(p.slowAfter, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.checkScheduled = false
		p.markSlow()
		p.grow()
		p.scheduleCheck()
	})
}
