package rpc

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// isStaleCopy reports whether a node registers from an older copy of its data directory: the copy has an earlier session than the log. An
// agent that repeats its registration after a lost response has the same boot ID as before.
func isStaleCopy(old *state.Node, req *wire.RegisterRequest) bool {
	return old != nil && req.LastSession != 0 && req.LastSession < old.Session && req.BootId != old.BootID
}

// hasMoved reports whether a node registers under a different name or address than before.
func hasMoved(old *state.Node, n *sheaf.Node) bool {
	return old != nil && (old.Name != n.Name || old.Address != n.Address)
}

// checkStaleCopy rejects an older copy of a data directory at a different name or address. The original may be offline only briefly, and
// its outputs would be unreachable if the copy replaced it. At the original's own name and address the copy is a restored disk.
func checkStaleCopy(old *state.Node, n *sheaf.Node, req *wire.RegisterRequest) error {
	if !isStaleCopy(old, req) || !hasMoved(old, n) || req.Adopted {
		return nil
	}
	return sheaf.Denied.Errorf("the data directory is an older copy of that of node %s, which is %s at %s", n.ID, old.Name, old.Address).
		WithField("data_dir").
		WithHint("give this agent an empty data directory; if the other machine is permanently lost, run `agent node adopt` here")
}

// markCopied records that an agent elsewhere uses the node's current session. Either somebody copied the directory of the running agent, or
// the node has just died and its disk was moved. The node's next heartbeat decides which.
func (h *Hub) markCopied(node sheaf.NodeID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if s := h.sessions[node]; s != nil {
		s.dirCopied = true
	}
}

// fenceCopy handles a heartbeat. If the node's directory was copied, it registers the node again, which ends this session. The copy is then
// older than the log and cannot replace the node while it is offline.
func (s *session) fenceCopy(ctx context.Context) error {
	h := s.hub
	h.mu.Lock()
	copied := s.dirCopied
	s.dirCopied = false
	h.mu.Unlock()
	n := h.Snapshot().Node(s.node)
	if !copied || n == nil {
		return nil
	}
	data, err := json.Marshal(n.Node)
	if err != nil {
		return fmt.Errorf("describe node %s: %w", s.node, err)
	}
	h.Logger.Warn("rejecting a copy of a node's data directory that is in use elsewhere", "node", n.ID, "name", n.Name,
		"address", n.Address)
	if _, err := h.propose(ctx, fsm.NewCommand(&fsm.RegisterNode{NodeJson: data, BootId: s.boot})); err != nil {
		return fmt.Errorf("register node %s again: %w", s.node, err)
	}
	h.CloseOutdated(s.node)
	return nil
}
