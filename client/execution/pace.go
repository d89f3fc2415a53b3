package execution

import (
	"slices"
	"time"
)

// maxCatchUp is how late a paced start may be without delaying the following ones. It covers the imprecision of timers.
const maxCatchUp = 5 * time.Millisecond

// SetStartInterval spaces the starts of all executions. One that waits for its turn has not started, so it does not time out.
func (c *Core) SetStartInterval(interval time.Duration) { c.startInterval = interval }

// NextStart returns when Effects must be called for an execution that waits for its turn. ok is false if none does.
func (c *Core) NextStart(now time.Time) (at time.Time, ok bool) {
	return c.nextStart, c.startInterval > 0 && c.mayBegin(now) && c.firstPaced() != nil
}

// start hands e to its driver, or lets it wait for its turn or a core. Its directories exist.
func (c *Core) start(e *Execution, now time.Time) {
	r := e.Run
	e.isStaged = true
	switch {
	case c.startInterval > 0:
		r.ready = append(r.ready, e)
	case r.hasCore(e):
		c.startNow(e, now)
	default:
		r.ready = append(r.ready, e)
		if !slices.Contains(c.throttled, r) {
			c.throttled = append(c.throttled, r)
		}
	}
}

func (c *Core) startNow(e *Execution, now time.Time) {
	e.transition(Running)
	e.Started = now
	e.takeCore()
	c.fx.Start = append(c.fx.Start, e)
}

// startPaced starts the executions whose turn has come.
func (c *Core) startPaced(now time.Time) {
	for c.startInterval > 0 && !now.Before(c.nextStart) {
		e := c.firstPaced()
		if e == nil {
			return
		}
		e.Run.ready = e.Run.ready[1:]
		c.startNow(e, now)
		if now.Sub(c.nextStart) > maxCatchUp {
			c.nextStart = now
		}
		c.nextStart = c.nextStart.Add(c.startInterval)
	}
}

// firstPaced returns the execution that has waited longest for its turn, or nil.
func (c *Core) firstPaced() (first *Execution) {
	for _, r := range c.runs {
		if r.gate != gateOpen || len(r.ready) == 0 {
			continue
		}
		if first == nil || r.ready[0].Begun.Before(first.Begun) {
			first = r.ready[0]
		}
	}
	return first
}
