package fsm

import (
	"slices"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// nodePrepareFailed takes a run off a node that cannot prepare it. This costs no partition an attempt.
func (s *step) nodePrepareFailed(c *NodePrepareFailed) error {
	r := s.Run(sheaf.RunID(c.Run))
	if r == nil {
		return s.runNotFound(c.Run)
	}
	n := s.Node(sheaf.NodeID(c.Node))
	switch {
	case n == nil:
		return sheaf.NotFound.Errorf("there is no node %s", c.Node)
	case n.Session != c.Session:
		return sheaf.Conflict.Errorf("session %d of node %s is over", c.Session, c.Node)
	case r.Status.Terminal() || (c.Kind == wire.Kind_KIND_REDUCE) != (r.Status == sheaf.RunReducing):
		return nil
	case s.Level() >= level.Images && c.Invalid && r.PrepareExhausted(n.Number): // the leader's verdict, after the other nodes have gone
	case s.Level() >= level.Pools && n.Remote == "" && !s.isAssigned(r.Run, n.Number):
		return sheaf.Conflict.Errorf("node %s has no execution of run %s", c.Node, c.Run)
	}
	if r.Status == sheaf.RunReducing && r.Reduce.Active && r.Reduce.Node == n.Number {
		s.reply.Ended = []*wire.Executions{state.SingleExecution(r.Run, wire.Kind_KIND_REDUCE, r.Reduce.Attempt)}
		s.endExec(r, wire.Kind_KIND_REDUCE, endFree{})
	}
	if e := s.endPartitionsOn(r.ID, n, endFree{}); e != nil {
		s.reply.Ended = []*wire.Executions{e}
	}
	s.markPrepare(r, n, truncate(c.Error, maxMessage), c.Invalid)
	if c.RetryAfterMs > 0 {
		s.delayPrepare(r, n, s.TimeMs()+int64(c.RetryAfterMs))
	}
	s.advance(r) // a backup that ended may have been a partition's last attempt
	return nil
}

// markPrepare counts a failure to prepare a run on a node. While the delay after the last failure lasts, further reports are duplicates and
// do not count. The run is retried there as retry specifies. It fails once the attempts on every node that could run it are exhausted, or
// if no node can ever prepare it.
func (s *step) markPrepare(r *state.RunTxn, n *state.Node, reason string, invalid bool) {
	if r.Status.Terminal() || r.Stop != state.StopNone {
		return
	}
	if invalid {
		s.failPrepare(r, ": "+reason)
		return
	}
	i, found := slices.BinarySearchFunc(r.Prepare, n.Number, func(m state.PrepareMark, number uint32) int {
		return int(int64(m.Node) - int64(number))
	})
	marks := slices.Clone(r.Prepare)
	if !found {
		marks = slices.Insert(marks, i, state.PrepareMark{Node: n.Number})
	}
	m := &marks[i]
	if m.Exhausted || s.TimeMs() < m.NotBeforeMs {
		return
	}
	m.Attempts++
	attempts := m.Attempts
	if n.Transient != nil {
		attempts = max(attempts, s.countPoolFailure(marks, m, n.Transient.Pool))
	}
	m.Error = reason
	m.NotBeforeMs = s.notBefore(r.Job.Retry, m.Attempts)
	m.Exhausted = int(attempts) >= r.Job.Retry.Attempts
	r.Change().Prepare = marks
	if r.Nodes != nil && r.Status != sheaf.RunReducing {
		if m.Exhausted {
			s.failBound(r, n, sheaf.FailPrepare, s.text(textUnprepared)+" on its node "+string(n.ID)+": "+reason)
			s.advance(r)
		}
		return
	}
	if m.Exhausted && !s.preparable(r) {
		s.failPrepare(r, " on any node: "+reason)
	} else if m.Exhausted {
		s.abandonRegion(r, n, reason)
	}
}

// preparable reports whether some node may still be able to prepare the run.
func (s *step) preparable(r *state.RunTxn) bool {
	// A reduce runs at home. Earlier levels wait for other regions nevertheless.
	remote := r.Spread != nil && (r.Status != sheaf.RunReducing || s.Level() < level.Recovery)
	if remote &&
		slices.ContainsFunc(s.Regions(), func(n *state.Node) bool { return !r.PrepareExhausted(n.Number) && r.Excludes(n) == "" }) {
		return true
	}
	return s.preparableLocally(r)
}

// preparableLocally is like preparable, for the nodes of this region.
func (s *step) preparableLocally(r *state.RunTxn) bool {
	exhausted := map[uint32]bool{}
	for _, m := range r.Prepare {
		exhausted[m.Node] = m.Exhausted
	}
	return slices.ContainsFunc(s.Nodes(), func(n *state.Node) bool {
		return r.Excludes(n) == "" && n.Status == sheaf.NodeReady && n.Eligible && !exhausted[n.Number] &&
			transientError(r, n, wire.Kind_KIND_PARTITION) == "" &&
			slices.ContainsFunc(n.Drivers, func(d sheaf.NodeDriver) bool { return d.Name == r.CurrentTask().Driver && d.Healthy })
	})
}

// clearPrepareMarks allows runs to be retried on a node that has restarted.
func (s *step) clearPrepareMarks(node uint32) {
	for _, id := range s.LiveRuns() {
		old := s.Peek(id).Prepare
		if slices.ContainsFunc(old, func(m state.PrepareMark) bool { return m.Node == node }) {
			s.Run(id).Change().Prepare = slices.DeleteFunc(slices.Clone(old), func(m state.PrepareMark) bool { return m.Node == node })
		}
	}
}

// delayPrepare postpones the run's next attempt on a node where preparing has failed.
func (s *step) delayPrepare(r *state.RunTxn, n *state.Node, untilMs int64) {
	i := slices.IndexFunc(r.Prepare, func(m state.PrepareMark) bool { return m.Node == n.Number })
	if i < 0 || r.Status.Terminal() || r.Prepare[i].NotBeforeMs >= untilMs {
		return
	}
	marks := slices.Clone(r.Prepare)
	marks[i].NotBeforeMs = untilMs
	r.Change().Prepare = marks
}

// recordImageWarning keeps the first warning about the image that a run is pinned to.
func recordImageWarning(r *state.RunTxn, c *SetImageDigest) {
	switch {
	case c.Warning == "":
	case c.Kind == wire.Kind_KIND_REDUCE && r.ReduceImageWarning == "":
		r.Change().ReduceImageWarning = truncate(c.Warning, maxMessage)
	case c.Kind != wire.Kind_KIND_REDUCE && r.ImageWarning == "":
		r.Change().ImageWarning = truncate(c.Warning, maxMessage)
	}
}
