package execution

import "time"

// Activity is what keeps a transient client from leaving.
type Activity struct {
	Unfinished bool      // an execution has begun, and its result has no verdict yet
	Waiting    bool      // an execution has not begun
	Running    bool      // a task has not exited
	Lease      time.Time // end of the last lease
}

// Activity returns the node's present activity.
func (c *Core) Activity() Activity {
	a := Activity{Unfinished: len(c.live) > 0 || c.builtins > 0, Waiting: c.Waiting() > 0, Lease: c.lease}
	for _, r := range c.runs {
		a.Unfinished = a.Unfinished || len(r.unacked) > 0
	}
	for e := range c.live {
		a.Running = a.Running || e.taskRuns()
	}
	return a
}
