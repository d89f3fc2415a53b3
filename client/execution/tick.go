package execution

import "time"

const (
	// rateInterval is how often rates are updated: often enough to see a run speed up, rarely enough that a
	// batch does not look like a rate.
	rateInterval = 100 * time.Millisecond
	// hungTimeout is how long a driver may take to stop an execution after its grace period.
	hungTimeout = 30 * time.Second
)

// Tick handles everything that depends on time alone: timeouts, rates, reports of running executions, and
// checkpoints and disk checks of executions past CheckpointAge. grace returns the time that a driver has to stop a
// run's executions.
func (c *Core) Tick(now time.Time, grace func(*Run) time.Duration) {
	if elapsed := now.Sub(c.ratesUpdated); c.ratesUpdated.IsZero() || elapsed >= rateInterval {
		if !c.ratesUpdated.IsZero() {
			c.rate.update(elapsed)
			for _, r := range c.runs {
				r.rate.update(elapsed)
			}
		}
		c.ratesUpdated = now
	}
	if now.Sub(c.lastReport) >= c.batchDelay {
		c.report(now)
	}
	for e := range c.live {
		if e.Phase != Running || e.Exited || e.Held {
			continue
		}
		age := now.Sub(e.Started)
		if d := e.Deadline(); !d.IsZero() && !now.Before(d) {
			c.stop(e, StopTimeout, now)
		}
		if e.Stop != StopNone && !e.StopSent.IsZero() && now.Sub(e.StopSent) > grace(e.Run)+hungTimeout {
			e.StopSent = now
			c.fx.Hung = append(c.fx.Hung, e)
		}
		if age < CheckpointAge {
			continue
		}
		if !e.Saved && e.Recoverable() {
			e.Saved = true
			c.fx.Save = append(c.fx.Save, e)
		}
		if e.Run.Stages && e.Stop == StopNone {
			c.fx.Watch = append(c.fx.Watch, e)
		}
	}
	c.expireWorkers(now)
	c.startBuiltins(now)
}

// Idle reports whether the node knows no run, so that Tick has nothing urgent to do.
func (c *Core) Idle() bool { return len(c.runs) == 0 }

// Executions calls yield for each live execution, in no order.
func (c *Core) Executions(yield func(*Execution) bool) {
	for e := range c.live {
		if !yield(e) {
			return
		}
	}
}
