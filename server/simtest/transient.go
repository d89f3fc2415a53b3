package simtest

import (
	"fmt"
	"slices"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// maxTransients is how many transient clients are alive at a time.
const maxTransients = 3

// hasPools reports whether this seed has transient clients and checkpoints.
func (w *world) hasPools() bool { return w.maxLevel >= level.Pools && w.out.Seed%5 < 2 }

// launch starts transient clients until the faults end. Each vanishes or leaves at a random time.
func (w *world) launch() {
	if w.faultsStopped {
		return
	}
	w.after(w.between(100, 1200), w.launch)
	if w.snap().Level() < level.Pools || len(w.aliveTransients()) >= maxTransients {
		return
	}
	c := newClient(w, 0)
	c.id = sheaf.NodeID(fmt.Sprintf("spot%d", len(w.transients)))
	c.transient = &sheaf.NodeTransient{Pool: "spot", Namespaces: append([]string{sheaf.DefaultNamespace}, namespaces[:w.rng.IntN(3)]...)}
	w.transients = append(w.transients, c)
	c.connect()
	w.after(w.between(100, 2000), func() { cutStream(c.stream) })
	if w.chance(2) {
		w.after(w.between(20, 4000), c.vanish)
	} else {
		w.after(w.between(20, 4000), c.leave)
	}
}

func (w *world) aliveTransients() []*client {
	return slices.DeleteFunc(slices.Clone(w.transients), func(c *client) bool { return !c.alive })
}

func (w *world) isTransient(id string) bool { return w.client(sheaf.NodeID(id)).transient != nil }

// vanish kills a transient client with its disk. Some time after the leader has declared it lost, it is forgotten.
func (c *client) vanish() {
	c.alive, c.stream = false, cutStream(c.stream)
	c.queue, c.running, c.results = nil, nil, nil
	clear(c.outputs)
	c.w.out.Vanished++
	c.w.after(c.w.between(leaseMs, 3*leaseMs), func() {
		c.w.user.propose(fsm.NewCommand(&fsm.ChangeNode{Node: string(c.id),
			Change: &fsm.ChangeNode_Purge_{Purge: &fsm.ChangeNode_Purge{}}}))
	})
}

// leave stops the tasks of a transient client in order, and gives it a moment to push their checkpoints.
func (c *client) leave() {
	for _, x := range slices.Clone(c.running) {
		if x.kind != wire.Kind_KIND_SPLIT {
			c.end(x, c.stopped(x))
		}
	}
	c.w.after(c.w.between(1, 400), func() {
		c.w.user.propose(fsm.NewCommand(&fsm.NodeLost{Node: string(c.id), Session: c.session, Left: true}))
		c.vanish()
	})
}

// stopped returns the result of a task that is stopped in order.
func (c *client) stopped(x execution) result {
	return c.withCheckpoint(result{execution: x, outcome: sheaf.OutcomeLost, kind: sheaf.FailSignal, code: -1})
}

// withCheckpoint adds a checkpoint to most failures and stops of a job that has them.
func (c *client) withCheckpoint(r result) result {
	if run := c.w.snap().Run(sheaf.RunID(r.run)); run != nil && run.Job.Task.Checkpoint && r.execution.kind == wire.Kind_KIND_PARTITION &&
		c.w.seededHash("save %v", r.execution)%4 != 0 {
		r.digest = nonce(r.execution, c.id)
	}
	return r
}

// push hands a result to a holder, and reports whether it has tried. Occasionally it lets the client report the result itself, or chooses
// a holder that is being drained: the state machine must not rely on either choice.
func (c *client) push(r result) bool {
	w := c.w
	if c.transient == nil || r.execution.kind == wire.Kind_KIND_SPLIT || r.outcome == sheaf.OutcomeLost && r.digest == [32]byte{} ||
		!w.faultsStopped && w.chance(8) {
		return false
	}
	w.call(c, func(*leader) {
		snap := w.snap()
		run, n := snap.Run(sheaf.RunID(r.run)), snap.Node(c.id)
		if run == nil || n == nil || !run.Stopping() && !snap.Valid(run, r.execution.kind, int(r.partition), r.attempt, n.Number) {
			w.respond(c, func() { c.forget(r.execution) })
			return
		}
		holder := w.randomClient()
		w.after(w.latency(), func() {
			if c.alive && !c.partitioned {
				holder.hold(r, c)
			}
		})
	})
	return true
}

// hold stores a pushed result, unless this client still waits for a verdict on another copy of it.
func (c *client) hold(r result, from *client) {
	if !c.alive || c.partitioned || slices.ContainsFunc(c.results, func(x result) bool { return x.execution == r.execution }) {
		return
	}
	c.pushed[r.run] = max(c.pushed[r.run], c.w.oracle.generations[r.execution])
	r.executor, r.sentMs, r.written = from, 0, !c.outputs[r.execution]
	if r.digest != [32]byte{} {
		c.outputs[r.execution] = true
	}
	c.results = append(c.results, r)
	c.later(c.w.between(0, 8), c.flush)
}

// heldAnswered handles a final verdict on a pushed result, and passes it on to the executor.
func (c *client) heldAnswered(x execution, v wire.Verdict, saved bool) {
	i := slices.IndexFunc(c.results, func(r result) bool { return r.execution == x && r.executor != nil })
	if i < 0 {
		return
	}
	r := c.results[i]
	c.forget(x)
	if v == wire.Verdict_VERDICT_PUSH {
		return
	}
	if r.written && !saved && v != wire.Verdict_VERDICT_COMMITTED && v != wire.Verdict_VERDICT_ALREADY {
		delete(c.outputs, x)
	}
	c.w.respond(r.executor, func() { r.executor.forget(x) })
}

// drainBriefly marks a lasting client as draining for a while.
func (w *world) drainBriefly() {
	if w.faultsStopped {
		return
	}
	w.after(w.between(1000, 4000), w.drainBriefly)
	node := string(w.randomClient().id)
	w.user.propose(fsm.NewCommand(&fsm.ChangeNode{Node: node, Change: &fsm.ChangeNode_Drain_{Drain: &fsm.ChangeNode_Drain{}}}))
	var cancel func()
	cancel = func() {
		if n := w.snap().Node(sheaf.NodeID(node)); n != nil && n.Drain != nil {
			w.user.propose(fsm.NewCommand(
				&fsm.ChangeNode{Node: node, Change: &fsm.ChangeNode_EndDrain_{EndDrain: &fsm.ChangeNode_EndDrain{Cancel: true}}}))
			w.after(500, cancel)
		}
	}
	w.after(w.between(100, 1500), cancel)
}

// checkTransientPlacement checks that a transient client gets only work that it may do.
func (o *oracle) checkTransientPlacement(p *fsm.Placement, run *state.Run) {
	if t := o.w.client(sheaf.NodeID(p.Node)).transient; t != nil &&
		(p.Kind == wire.Kind_KIND_MERGE || run.Job.Type == sheaf.JobOps || !slices.Contains(t.Namespaces, run.Job.Namespace)) {
		o.w.fail("%v of the %s run %s in %s is placed on the transient client %s", p.Kind, run.Job.Type, run.ID, run.Job.Namespace, p.Node)
	}
}

// checkHeld checks that an output or checkpoint which the log has just accepted is on a lasting client.
func (o *oracle) checkHeld(x *wire.Results, i int, after *state.Snapshot) {
	c, e := o.w.client(sheaf.NodeID(x.Node)), execution{x.Run, x.Kind, x.Partition[i], x.Attempt[i]}
	if c.transient != nil || [32]byte(x.Digest[32*i:]) != [32]byte{} && !c.outputs[e] && !c.lostOutputs[e] {
		o.w.fail("%v counts before a lasting client has it: %s reports it", e, c.id)
	}
	if x.Executor != "" {
		o.w.out.Pushed++
		if after.Node(c.id).Drain != nil {
			o.w.fail("%v is pushed to %s, which is being drained", e, c.id)
		}
	}
}

// checkCheckpoint compares the checkpoint of a partition with the model.
func (o *oracle) checkCheckpoint(after *state.Snapshot, run *state.Run, partition int, s *shadow) {
	var saved state.Checkpoint
	if c := after.Carryover(run.ID, uint32(partition)); c != nil {
		saved = c.Checkpoint
	}
	if saved.Attempt != s.checkpoint {
		o.w.fail("partition %d of %s has the checkpoint of attempt %d, not of %d", partition, run.ID, saved.Attempt, s.checkpoint)
	}
	if saved.Attempt == 0 {
		return
	}
	c, x := o.w.client(after.NodeByNumber(saved.Node).ID),
		execution{string(run.ID), wire.Kind_KIND_PARTITION, uint32(partition), saved.Attempt}
	if !c.outputs[x] && !c.lostOutputs[x] {
		o.w.fail("the checkpoint of %v is on %s, which has deleted it", x, c.id)
	}
}
