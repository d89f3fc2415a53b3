package dispatch

import (
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// CommittedOn returns the outputs in e that the log places on a node or region. e comes from that region, and may name
// anything.
func CommittedOn(r *state.Run, n *state.Node, e *wire.Executions) *wire.Executions {
	valid := &wire.Executions{Run: string(r.ID), Generation: r.Generation}
	if r.Partitions == nil || len(e.First) != len(e.Count) || len(e.First) != len(e.Attempt) {
		return valid
	}
	for k, first := range e.First {
		for i := int(first); i < min(int(first)+int(e.Count[k]), r.Partitions.Len()); i++ {
			if row := r.Partitions.Row(i); row.State == sheaf.PartitionSucceeded && row.Attempt == e.Attempt[k] && row.Node == n.Number {
				state.AppendExecution(valid, i, row.Attempt)
			}
		}
	}
	return valid
}

// NeedsResync reports whether a region must list its outputs again after a retry. before is the run before that retry, which forgets the
// lost outputs that it does not rerun. It also forgets them if there were too many to record.
func NeedsResync(before *state.Run, retriesLost bool) bool {
	return before.Spread != nil && len(before.Lost) > 0 && (!retriesLost || len(before.Lost) == state.MaxLost)
}
