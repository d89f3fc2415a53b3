package rpc

import (
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// requireOutputCheck marks a node whose disk may be missing outputs. The node checks for them when its next session opens.
func (h *Hub) requireOutputCheck(node sheaf.NodeID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.outputCheckDue[node] = true
}

// takeOutputCheck reports whether a node must check its outputs, and clears the mark.
func (h *Hub) takeOutputCheck(node sheaf.NodeID) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	due, checked := h.outputCheckDue[node]
	h.outputCheckDue[node] = false
	return due || h.Restored && !checked
}

// CheckOutputs makes a node verify that it has the outputs of a run that the log records for it; an empty run means all runs. The node
// responds with Lacking if some are missing.
func (h *Hub) CheckOutputs(node sheaf.NodeID, run sheaf.RunID) {
	snap := h.Snapshot()
	n := snap.Node(node)
	if n == nil {
		return
	}
	var list []*wire.Expected
	if run != "" {
		if r := snap.Run(run); r != nil {
			list = expectedOutputs(r, n)
		}
	} else {
		for r := range snap.Runs() {
			list = append(list, expectedOutputs(r, n)...)
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	s := h.sessions[node]
	if s == nil || !s.open {
		return
	}
	for _, e := range list {
		s.enqueue(&wire.FromServer{Body: &wire.FromServer_Expected{Expected: e}})
	}
}

// expectedOutputs lists the outputs of a run on a node, except for outputs that are known to be lost.
func expectedOutputs(r *state.Run, n *state.Node) (list []*wire.Expected) {
	for h := range r.HoldingsOn(n.Number, false) {
		list = state.AppendExpected(list, h)
	}
	return list
}
