package simtest

import (
	"fmt"
	"maps"
	"slices"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// faults injects faults until the calm phase. Every seed has at least one crash of a client and one of the leader.
func (w *world) faults() {
	w.after(w.between(500, 3000), func() { w.crashClient(w.randomClient()) })
	w.after(w.between(2000, 8000), func() {
		if w.leader != nil {
			w.crashLeader()
		}
	})
	w.after(w.between(300, 1500), w.fault)
}

func (w *world) randomClient() *client { return w.clients[w.rng.IntN(len(w.clients))] }

func (w *world) fault() {
	if w.faultsStopped {
		return
	}
	w.after(w.between(200, 2500), w.fault)
	c := w.randomClient()
	switch w.rng.IntN(8) {
	case 0, 1:
		w.crashClient(c)
	case 2:
		if w.leader != nil && w.chance(2) {
			w.crashLeader()
		}
	case 3, 4: // disconnect it from the network, often for longer than the lease
		c.partitioned = true
		if c.stream != nil {
			c.stream.cut()
		}
		w.after(w.between(200, 3*leaseMs), func() { c.partitioned = false })
	case 5, 6:
		if c.stream != nil {
			c.stream.cut()
		}
	case 7: // replace its disk: its committed outputs are gone
		if c.alive && w.chance(2) {
			c.destroyDisk(w.between(50, 2*leaseMs+graceMs))
		}
	}
}

// crashClient kills a client's agent. Some executions survive and are found after the restart. The client reports files to the leader of
// which it has no record.
func (w *world) crashClient(c *client) { w.crashClientFor(c, w.between(50, 2*leaseMs)) }

func (w *world) crashClientFor(c *client, downMs int64) {
	if !c.alive {
		return
	}
	w.out.Crashes++
	c.alive, c.stream, c.welcomed, c.session = false, cutStream(c.stream), false, 0
	c.queue = nil
	c.results = slices.DeleteFunc(c.results, func(r result) bool { return r.executor != nil })
	clear(c.publishing)
	clear(c.pushed)
	maps.DeleteFunc(c.outputs, func(x execution, _ bool) bool { return c.unsynced[x] })
	clear(c.unsynced)
	var survived []execution
	for _, x := range c.running {
		if x.kind == wire.Kind_KIND_PARTITION && w.chance(3) {
			survived = append(survived, x)
		}
	}
	c.running = survived
	w.after(downMs, c.restart)
}

func cutStream(s *stream) *stream {
	if s != nil {
		s.cut()
	}
	return nil
}

func (c *client) restart() {
	w := c.w
	if c.alive {
		return
	}
	c.alive, c.boot = true, c.boot+1
	for _, x := range c.running {
		c.run(x)
	}
	for _, x := range c.orphans() {
		c.results = append(c.results, result{execution: x, outcome: sheaf.OutcomeLost, code: -1})
	}
	w.after(w.between(1, 100), c.connect)
}

// orphans occasionally returns outputs of which a restarted client has no record. Only the log knows whether they are
// committed.
func (c *client) orphans() []execution {
	var all []execution
	for x := range c.outputs {
		if !c.isCopy[x] && x != manifestOf(x) {
			all = append(all, x)
		}
	}
	sortExecutions(all)
	var reported []execution
	for _, x := range all {
		known := false
		for _, r := range c.results {
			known = known || r.execution == x
		}
		if !known && c.w.chance(5) {
			reported = append(reported, x)
		}
	}
	return reported
}

// heal ends all faults.
func (w *world) heal() {
	w.faultsStopped = true
	for _, c := range w.clients {
		c.partitioned = false
	}
	w.after(2000, w.user.resumeAll)
	w.after(5000, func() { // nodes that an operator excluded come back
		for _, c := range w.clients {
			w.enable(c)
		}
	})
}

func (w *world) enable(c *client) {
	if n := w.snap().Node(c.id); n == nil || !n.Eligible {
		w.user.propose(eligible(c.id))
		w.after(1000, func() { w.enable(c) })
	}
}

// idle reports whether everything has ended: no run is active, and no client has anything left to do or to report.
func (w *world) idle() bool { return w.unfinished() == "" }

func (w *world) unfinished() string {
	if w.leader == nil {
		return "there is no leader"
	}
	for _, r := range w.user.runs {
		if !r.acked && !r.rejected {
			return "run " + r.id + " is not acknowledged"
		}
	}
	for r := range w.snap().LiveRuns() {
		c := r.Counts()
		return fmt.Sprintf("run %s is %s with %d pending and %d assigned (split %+v, merge %+v, reduce %+v)",
			r.ID, r.Status, c.Pending, c.Assigned, r.Split, r.Merge, r.Reduce)
	}
	if len(w.coroutines)+w.bucket.sweeps > 0 {
		return fmt.Sprintf("%d clients are busy at the bucket, with %d sweeps to do", len(w.coroutines), w.bucket.sweeps)
	}
	if n := len(w.aliveTransients()); n > 0 {
		return fmt.Sprintf("%d transient clients are left", n)
	}
	for _, c := range w.clients {
		if !c.alive || c.stream == nil || !c.welcomed {
			return string(c.id) + " is not connected"
		}
		if len(c.queue)+len(c.running)+len(c.results) > 0 {
			return fmt.Sprintf("%s still has queued %v, running %v and results %v", c.id, c.queue, c.running, c.results)
		}
	}
	if w.hasCopies() {
		return w.uncopied()
	}
	return ""
}
