package rpc

import (
	"context"
	"errors"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/sheaf"
)

// RunChanged sends the new scheduling settings of a run to the nodes that know the run.
func (h *Hub) RunChanged(run sheaf.RunID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, s := range h.sessions {
		s.specChanged(run)
	}
}

// Guarantee notifies a node of the executions there that guarantees cover, so that it preempts others for them.
func (h *Hub) Guarantee(node sheaf.NodeID, g *wire.Guarantees) {
	h.notify(node, &wire.FromServer{Body: &wire.FromServer_Guarantees{Guarantees: g}})
}

// Retract retracts up to limit executions of a run that a node has not started. It frees unsent executions immediately. For the others it
// sends a request to the client, and frees them when the client confirms. Without an open session it retracts only the unsent ones.
func (h *Hub) Retract(ctx context.Context, node sheaf.NodeID, run sheaf.RunID, limit int) error {
	snap := h.Snapshot()
	r, n := snap.Run(run), snap.Node(node)
	if r == nil || n == nil || limit <= 0 {
		return nil
	}
	h.mu.Lock()
	waiting := h.core.Waiting(node)
	free := h.core.Withdraw(node, run, n.Session, limit)
	limit -= waiting - h.core.Waiting(node)
	if s := h.sessions[node]; s != nil && s.open && limit > 0 {
		if t := h.core.Retract(node, run, r.Generation, uint32(limit)); t != nil {
			s.enqueue(&wire.FromServer{Body: &wire.FromServer_TakeBack{TakeBack: t}})
		}
	}
	h.mu.Unlock()
	for _, c := range free {
		if _, err := h.propose(ctx, fsm.NewCommand(c)); err != nil {
			var rejection *sheaf.Error
			if errors.As(err, &rejection) && (rejection.Class == sheaf.NotFound || rejection.Class == sheaf.Conflict) {
				return nil // the session has ended: the next one reconciles
			}
			return err
		}
	}
	return nil
}
