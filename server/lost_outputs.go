package server

import (
	"context"
	"fmt"
	"slices"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// UnavailableOutputs returns how many committed outputs of a run are lost or on nodes that are down, in any region. The merged
// manifest counts as one if nothing else is missing. Only the leader knows about nodes of other regions that are down.
// A result that has expired has none.
func (s *Server) UnavailableOutputs(snap *state.Snapshot, r *state.Run) int {
	if r.IsExpired() {
		return 0
	}
	var count int
	if t := s.term.Load(); t != nil {
		count = t.Regions.UnavailableOutputs(snap, r)
	} else {
		count = snap.CountUnreachable(r)
	}
	if count == 0 && r.Status.Terminal() && snap.ManifestLoss(r) != nil {
		return 1
	}
	return count
}

// OutputLoss is like [state.Snapshot.OutputLoss], including the nodes of other regions.
func (s *Server) OutputLoss(snap *state.Snapshot, r *state.Run, partition int) *sheaf.Error {
	if t := s.term.Load(); t != nil {
		if x, ok := t.Regions.FindOutage(snap, r, partition); ok {
			return r.LossError(sheaf.Unavailable, fmt.Sprintf("the output of partition %d is unavailable: node %s of region %s is down",
				partition, x.Node, x.Region))
		}
	}
	return snap.OutputLoss(r, partition)
}

// maxUpstreamRuns bounds the search for incomplete inputs: a job that reads its own last result has a long chain of them.
const maxUpstreamRuns = 256

// InputWarnings reports what is missing from the results of runs that a job reads, directly or through other runs. Lost
// outputs matter only to a job that has yet to read them.
func (s *Server) InputWarnings(snap *state.Snapshot, reads []sheaf.RunID, unfinished bool) (warnings []string, remedies []sheaf.Remedy) {
	seen, queue := map[sheaf.RunID]bool{}, slices.Clone(reads)
	for i := 0; i < len(queue) && len(seen) < maxUpstreamRuns; i++ {
		id, direct := queue[i], i < len(reads)
		r := snap.Run(id)
		if r == nil || !r.Complete() || seen[id] {
			continue
		}
		seen[id], queue = true, append(queue, r.Reads...)
		if c := r.Counts(); c.Failed+c.Cancelled > 0 && !direct {
			warnings = append(warnings, fmt.Sprintf("the input derives from run %s, which is incomplete: %d of its %d partitions failed, "+
				"which its job tolerates", id, c.Failed+c.Cancelled, c.Total))
		} else if c.Failed+c.Cancelled > 0 {
			remedy := sheaf.Remedy{Kind: sheaf.RemedyRetryFailed, Run: r.Arguments()}
			if snap.Stages(r) != nil { // a retry does not repeat the jobs that have succeeded without the samples
				remedy = sheaf.Remedy{Kind: sheaf.RemedyRepeatAll}
			}
			remedies = append(remedies, remedy)
			warnings = append(warnings, fmt.Sprintf("the input from run %s is incomplete: %d of its %d partitions failed, "+
				"which its job tolerates", id, c.Failed+c.Cancelled, c.Total))
		}
		if direct && unfinished && s.UnavailableOutputs(snap, r) > 0 {
			warnings = append(warnings, fmt.Sprintf("the input from run %s has outputs that are lost or on nodes that are down", id))
			remedies = append(remedies, sheaf.Remedy{Kind: sheaf.RemedyRetryLost, Run: r.Arguments()})
		}
	}
	return warnings, remedies
}

// RecordMissing logs that a node is missing outputs. Unlike the node's own report, it returns only when no later run can reuse them.
func (s *Server) RecordMissing(ctx context.Context, node sheaf.NodeID, missing *wire.Lacking) error {
	t, err := s.currentTerm()
	if err != nil {
		return err
	}
	return t.Recovery.RecordMissing(ctx, node, missing)
}
