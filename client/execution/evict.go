package execution

import (
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// Evict stops all executions gracefully, because the node is going away. Unlike [Core.EvictRun], it includes held ones.
func (c *Core) Evict(now time.Time) {
	for _, r := range c.runs {
		for _, e := range r.live {
			c.EvictExecution(e, now)
		}
	}
}

// EvictRun stops the executions of a run gracefully. Each is reported as stopped however its task exits, with its checkpoint if it has one.
// Held ones have exited by themselves, and keep their results.
func (c *Core) EvictRun(r *Run, now time.Time) {
	for _, e := range r.live {
		if !e.Held {
			c.EvictExecution(e, now)
		}
	}
}

// EvictExecution is like [Core.Evict], for one execution.
func (c *Core) EvictExecution(e *Execution, now time.Time) {
	if e.Phase == Staging || e.taskRuns() {
		c.stop(e, StopEvicted, now)
	}
}

// evict makes r the result of e's graceful stop. The servers recognize it as a loss by a signal, or by preemption.
func (r *Result) evict(e *Execution) {
	if e.isShed {
		r.shedResult(e)
		return
	}
	if e.preempted {
		r.fail(sheaf.OutcomeLost, sheaf.FailPreempted, "its capacity is guaranteed to other work")
		return
	}
	r.fail(sheaf.OutcomeLost, sheaf.FailSignal, "stopped before it had finished")
}

// Stopped reports whether r is the result of a graceful stop.
func (r *Result) Stopped() bool {
	return r.Outcome == sheaf.OutcomeLost && (r.Failure == sheaf.FailSignal || r.Failure == sheaf.FailPreempted)
}

// Reject replaces a result whose outputs cannot be stored by a failure.
func (r *Result) Reject(reason string) {
	r.fail(sheaf.OutcomeFailed, sheaf.FailOutput, reason)
	r.Rejected = true
}

// Lose replaces a result that cannot be recorded by a loss, so that its partition runs again.
func (r *Result) Lose(reason string) { r.fail(sheaf.OutcomeLost, sheaf.FailDriver, reason) }

// SetBacklogged sets whether so many results wait to be pushed that no execution may begin.
func (c *Core) SetBacklogged(backlogged bool) { c.backlogged = backlogged }
