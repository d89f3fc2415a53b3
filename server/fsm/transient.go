package fsm

import (
	"slices"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/match"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// MaxInterruptions is how many losses on transient clients, and stops without a new checkpoint, fail an execution within a generation.
// They are rarely the task's fault, so it is far above MaxLosses. But a task that never ends in time must not pay for machines forever.
const MaxInterruptions = 100

// restrictSources removes what a transient client must not offer: directories that vanish with it, and destinations for results.
func restrictSources(n *state.Node) {
	n.Sources = slices.DeleteFunc(n.Sources, func(x sheaf.NodeSource) bool { return x.Scheme == "file" && !x.Shared })
	for i := range n.Sources {
		n.Sources[i].Writable = false
	}
}

// transientError returns why a node must not get a placement because it is transient, or "".
func transientError(r *state.RunTxn, n *state.Node, kind wire.Kind) string {
	if n.Transient != nil && kind == wire.Kind_KIND_MERGE {
		return "the node is transient, and merges no results"
	}
	if code, reason := match.CheckTransient(&n.Node, r.Job); code != "" {
		return "the node " + reason
	}
	return ""
}

// noteSharedFiles records whether the files of a run are shared, at a placement on the node whose view of them the run follows. isFirst
// means that the run had neither assigned nor committed partitions.
func (s *step) noteSharedFiles(r *state.RunTxn, n *state.Node, kind wire.Kind, isFirst bool) {
	pins := kind == wire.Kind_KIND_PARTITION && !r.Job.Splits() && isFirst && s.Level() >= level.Copies
	lists := kind == wire.Kind_KIND_SPLIT || kind == wire.Kind_KIND_PARTITION && !r.Job.Splits() && n.Transient != nil && !r.SharedFiles
	if !lists && !pins || n.Remote != "" || s.Level() < level.Pools {
		return
	}
	if inputs := match.Inputs(r.Job); slices.ContainsFunc(inputs, func(x match.Input) bool { return x.Scheme == "file" }) {
		row := r.Change()
		row.SharedFiles = !match.ReadsPrivateFiles(&n.Node, inputs)
		if pins {
			row.Pin = n.Number
		}
	}
}

// resolveNodes sets the nodes of a batch. Only a lasting client reports for another node, and only for a transient one.
func (s *step) resolveNodes(b *batch) {
	b.holder = s.Node(sheaf.NodeID(b.Node))
	b.currentSession = b.holder != nil && b.holder.Session == b.Session
	if b.Executor == "" {
		b.node = b.holder
		return
	}
	if n := s.Node(sheaf.NodeID(b.Executor)); n != nil && n.Transient != nil && b.holder != nil && b.holder.Transient == nil &&
		(b.Kind == wire.Kind_KIND_PARTITION || b.Kind == wire.Kind_KIND_REDUCE) {
		b.node = n
	}
}

// needsPush reports whether the valid attempt of item i must be reported by another holder: its output would be lost with this node.
func (b *batch) needsPush(i int) bool {
	if b.Executor != "" {
		return !b.holder.CanHold()
	}
	if b.node.Transient == nil || b.Kind == wire.Kind_KIND_SPLIT || PlantedFault == faultNoPush {
		return false
	}
	outcome := sheaf.Outcome(b.Outcome[i])
	return outcome == sheaf.OutcomeSucceeded || b.digest(i) != table.Digest{} ||
		outcome == sheaf.OutcomeFailed && exitAction(b.r.Job, b.failure(i)) == sheaf.ActionIgnore
}

// committedVerdict returns the verdict on a repeated result whose output is committed. A pushed copy on a third node is not needed.
func (b *batch) committedVerdict(holders table.Holders) wire.Verdict {
	if b.Executor != "" && !holders.Has(number(b.holder)) {
		return wire.Verdict_VERDICT_SUPERSEDED
	}
	return wire.Verdict_VERDICT_ALREADY
}

// clientLoss returns how an attempt ends that a client reports as lost. A client reports a stop in order as a loss by a signal.
func (s *step) clientLoss(b *batch, i int) endLoss {
	loss := s.lostOnClient(b.messages[i])
	loss.reported = true
	loss.stopped = s.Level() >= level.Pools && sheaf.FailureKind(b.Failure[i]) == sheaf.FailSignal
	return loss
}

// interrupts reports whether a loss on a node counts against MaxInterruptions instead of MaxLosses.
func (l endLoss) interrupts(n *state.Node) bool { return l.stopped || n != nil && n.Transient != nil }

// countInterruption counts an interruption of a partition, and reports whether it has reached MaxInterruptions.
func (s *step) countInterruption(r *state.RunTxn, partition int) bool {
	c := s.Carryover(r, uint32(partition))
	if c.Generation != r.Generation {
		c.Generation, c.Interruptions = r.Generation, 0
	}
	c.Interruptions++
	s.PutCarryover(r, c)
	return c.Interruptions >= MaxInterruptions
}

// keepLogsAtHolder points the row of a partition that has finally failed to the node with its logs. The row of one that is retried keeps
// the executor, which the next attempt avoids.
func keepLogsAtHolder(b *batch, partition int) {
	t := b.r.Table()
	if row := t.Row(partition); b.holder != b.node && row.State == sheaf.PartitionFailed {
		row.Node = b.holder.Number
		t.Set(partition, row)
	}
}
