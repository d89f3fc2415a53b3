package rpc

import (
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// expectedPerMessage is the number of outputs in one message, about 90 KiB with their digests.
const expectedPerMessage = 2048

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
	if r.OutputsOn(n.Number) == 0 {
		return nil
	}
	newMessage := func() *wire.Expected {
		return &wire.Expected{Outputs: &wire.Executions{Run: string(r.ID), Generation: r.Generation}}
	}
	e := newMessage()
	add := func(partition int, attempt uint32, digest table.Digest) {
		state.AppendExecution(e.Outputs, partition, attempt)
		e.Digests = append(e.Digests, digest[:]...)
		if len(e.Digests) == expectedPerMessage*len(digest) {
			list = append(list, e)
			e = newMessage()
		}
	}
	if r.Result.Sealed && r.Result.Node == n.Number {
		e.MergeAttempt, e.MergedDigest = r.Result.Attempt, r.Result.Digest[:]
	}
	if r.Partitions != nil {
		for p, row := range r.Partitions.RowsOn(sheaf.PartitionSucceeded, n.Number) {
			if !r.Lost.Contains(p) {
				add(p, row.Attempt, row.Output)
			}
		}
		if x := r.Reduce; x.Done && x.Node == n.Number && !x.Lost {
			add(r.Partitions.Len(), x.Attempt, x.Output)
		}
	}
	if len(e.Digests) > 0 || e.MergeAttempt > 0 {
		list = append(list, e)
	}
	return list
}
