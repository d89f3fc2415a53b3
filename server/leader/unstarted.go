package leader

import (
	"context"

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
			if e.Kind != wire.Kind_KIND_PARTITION {
				continue
			}
			if waiting := t.track.unstarted(n.ID, e); len(waiting.First) > 0 {
				free = append(free, waiting)
			}
		}
	}
	for _, c := range dispatch.Free(n.ID, n.Session, free) {
		if _, err := t.propose(ctx, &fsm.Command{Body: &fsm.Command_Release{Release: c}}); err != nil && sheaf.ClassOf(err) != sheaf.Conflict {
			return err
		}
	}
	return nil
}

// unstarted returns the partitions in e that a node cannot have started, because the others fill its slots.
func (t *tracker) unstarted(node sheaf.NodeID, e *wire.Executions) *wire.Executions {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.runs[sheaf.RunID(e.Run)]
	if r == nil || r.nodes[node] == nil || r.nodes[node].slots == 0 {
		return &wire.Executions{}
	}
	waiting, free := &wire.Executions{Run: e.Run, Generation: e.Generation}, r.nodes[node].slots
	for k, first := range e.First {
		for p := first; p < first+e.Count[k]; p++ {
			if x := r.running[p]; x.node == node && x.attempt == e.Attempt[k] {
				free--
			} else {
				state.AppendExecution(waiting, int(p), e.Attempt[k])
			}
		}
	}
	if free > 0 {
		return &wire.Executions{}
	}
	return waiting
}
