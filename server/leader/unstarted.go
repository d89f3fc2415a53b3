package leader

import (
	"context"
	"maps"

	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/server/dispatch"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// freeUnstarted frees the partitions that only waited on a node that is about to be declared lost, so that they do not pay
// for the loss. Those are the ones behind running partitions of the same run that fill all its slots. If a slot may have
// been free, any of them may have started and taken the node down, so all count as lost.
func (t *Term) freeUnstarted(ctx context.Context, n *state.Node) error {
	snap := t.Store.Snapshot()
	for r := range snap.LiveRuns() { // those that were never sent
		if err := t.hub.TakeBack(ctx, n.ID, r.ID, snap.AssignedOn(r, n.Number)); err != nil {
			return err
		}
	}
	snap = t.Store.Snapshot()
	var free []*wire.Executions
	for r := range snap.LiveRuns() {
		for _, e := range snap.ValidOn(r, n.Number) {
			if waiting := t.unstarted(n.ID, e); len(waiting.First) > 0 {
				free = append(free, waiting)
			}
		}
	}
	for _, c := range dispatch.Free(n.ID, n.Session, free) {
		if _, err := t.propose(ctx, &fsm.Command{Body: &fsm.Command_Release{Release: c}}); err != nil &&
			sheaf.ClassOf(err) != sheaf.Conflict {
			return err
		}
	}
	return nil
}

// unstarted returns the partitions in e that a node cannot have started, because others of their run fill its slots.
func (t *Term) unstarted(node sheaf.NodeID, e *wire.Executions) *wire.Executions {
	waiting := &wire.Executions{Run: e.Run, Generation: e.Generation}
	snap := t.Store.Snapshot()
	r, n := snap.Run(sheaf.RunID(e.Run)), snap.Node(node)
	if r == nil || n == nil || e.Kind != wire.Kind_KIND_PARTITION {
		return waiting
	}
	running, slots := t.track.runningOn(r.ID, node)
	maps.DeleteFunc(running, func(p, attempt uint32) bool { return !snap.Valid(r, e.Kind, int(p), attempt, n.Number) })
	if slots == 0 || len(running) < slots {
		return waiting
	}
	for k, first := range e.First {
		for p := first; p < first+e.Count[k]; p++ {
			if running[p] != e.Attempt[k] {
				state.AppendExecution(waiting, int(p), e.Attempt[k])
			}
		}
	}
	return waiting
}

// runningOn returns the attempts that a node has reported as running, by partition, and its slots for the run; 0 if unknown.
func (t *tracker) runningOn(run sheaf.RunID, node sheaf.NodeID) (attempts map[uint32]uint32, slots int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.runs[run]
	if r == nil || r.nodes[node] == nil {
		return nil, 0
	}
	attempts = map[uint32]uint32{}
	for p, x := range r.running {
		if x.node == node {
			attempts[p] = x.attempt
		}
	}
	for p, pair := range r.tail.pairs {
		if pair.node == node && !pair.since.IsZero() {
			attempts[p] = pair.attempt
		}
	}
	return attempts, r.nodes[node].slots
}
