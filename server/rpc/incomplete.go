package rpc

import (
	"slices"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

// Below [level.Teams] the state drops the namespaces of a node's sources. That happens during an upgrade, and in the first moments of a new
// cluster. Every node registers in every term, so the hub knows all such nodes.

// recordIncomplete records whether the state has dropped the namespaces of a node that has just registered.
func (h *Hub) recordIncomplete(n *sheaf.Node) {
	reserved := func(s sheaf.NodeSource) bool { return s.Namespaces != "" }
	stored := h.Snapshot().Node(n.ID)
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.incomplete, n.ID)
	if stored != nil && slices.ContainsFunc(n.Sources, reserved) && !slices.ContainsFunc(stored.Sources, reserved) {
		h.incomplete[n.ID] = true
	}
}

// checkIncomplete returns an error, which ends the session, if a new registration would keep the node's namespaces. It does so once.
func (s *session) checkIncomplete() error {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.incomplete[s.node] || h.Snapshot().Level() < level.Teams {
		return nil
	}
	delete(h.incomplete, s.node)
	return sheaf.Unavailable.New("the cluster now supports the namespaces of the node's sources").WithHint("register again")
}
