package execution

import (
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// defaultBatchDelay is how long successes of a run are batched while more of it waits here, unless the servers set another time.
// For the servers a message of ten results costs little more than a message of one, and a thousand nodes send many. The waiting
// executions, about a second's work, keep the node busy meanwhile.
const defaultBatchDelay = 250 * time.Millisecond

// maxBatchDelay bounds the time that the servers may set.
const maxBatchDelay = 5 * time.Second

// SetBatchDelay sets how long results are batched, as the servers request; 0 changes nothing.
func (c *Core) SetBatchDelay(d time.Duration) {
	if d > 0 {
		c.batchDelay = min(d, maxBatchDelay)
	}
}

// Flush permanently stops batching results and starting executions. It reports whether an exited task has no verdict yet.
func (c *Core) Flush() (pending bool) {
	c.flushing = true
	for e := range c.live {
		pending = pending || e.Phase > Running
	}
	for _, r := range c.runs {
		pending = pending || len(r.unacked) > 0
	}
	return pending
}

// sendSoon queues a result to be sent with others of its run. A result that is not a success is sent without
// delay.
func (c *Core) sendSoon(r *Run, res *Result) {
	if res.Outcome != sheaf.OutcomeSucceeded {
		r.lastSent = time.Time{}
	}
	if len(r.unsent) == 0 {
		c.unsent = append(c.unsent, r)
	}
	r.unsent = append(r.unsent, res)
}

// sendDue immediately sends the results of runs with nothing waiting here, so that the servers learn of free capacity and of a
// run's end without delay. Results of other runs are sent at intervals. While earlier results are unacked, the leader would not
// process new ones sooner, and the busier it is, the smaller messages it would get.
func (c *Core) sendDue(now time.Time) {
	keep, sent := c.unsent[:0], false
	for _, r := range c.unsent {
		sentRecently := now.Sub(r.lastSent) < c.batchDelay
		awaitsAcks := len(r.unacked) > len(r.unsent)
		canWait := r.waiting() > 0 || awaitsAcks
		switch {
		case len(r.unsent) == 0: // they were sent another way
		case sentRecently && canWait && !c.flushing:
			keep = append(keep, r)
		default:
			c.fx.Send = append(c.fx.Send, r.unsent...)
			r.unsent, r.lastSent = nil, now
			sent = true
		}
	}
	clear(c.unsent[len(keep):])
	c.unsent = keep
	if sent && now.Sub(c.lastReport) >= c.batchDelay/2 { // then the reports go in the same packet
		c.report(now)
	}
}

// report queues reports of the running executions that the servers do not know of.
func (c *Core) report(now time.Time) {
	c.lastReport = now
	for e := range c.live {
		if e.Phase == Running && !e.reported && now.Sub(e.Started) >= reportAge {
			e.reported = true
			c.fx.Reports = append(c.fx.Reports, e)
		}
	}
}
