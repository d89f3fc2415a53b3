package fsm

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

func (s *step) bootstrap(c *Bootstrap) error {
	current := s.Cluster()
	if current.ID != "" && (current.ID != c.ClusterId || current.Region != c.Region) {
		return sheaf.Conflict.Errorf("this is cluster %s, region %s, and cannot become cluster %s, region %s",
			current.ID, current.Region, c.ClusterId, c.Region)
	}
	if c.ClusterId == "" {
		return sheaf.Invalid.New("a cluster's ID must not be empty")
	}
	s.SetCluster(state.Cluster{ID: c.ClusterId, Region: c.Region})
	return nil
}

// registerNode raises the session. Executions assigned to the node stay assigned: the client's next Hello reports which of them it still
// has.
func (s *step) registerNode(c *RegisterNode) error {
	n := &state.Node{}
	if err := json.Unmarshal(c.NodeJson, &n.Node); err != nil {
		return sheaf.Invalid.New("the node cannot be read").WithCause(err).WithField("node")
	}
	if err := sheaf.CheckName("node", string(n.ID)); err != nil {
		return err
	}
	if err := s.checkRegion(n, c.Region); err != nil {
		return err
	}
	if err := s.bindKey(n, c.KeyDigest); err != nil {
		return err
	}
	n.Remote = c.Region
	if n.Transient != nil {
		restrictSources(n)
	}
	for i := range n.Sources {
		if s.Level() < level.Teams { // earlier servers drop them; the client enforces them, and registers again later
			n.Sources[i].Namespaces = ""
		}
	}
	n.Status, n.Session, n.Eligible = sheaf.NodeReady, 1, true
	n.Registered = time.UnixMilli(s.TimeMs()).UTC()
	n.BootID = c.BootId
	n.Joined = true
	n.Drain, n.Avoided, n.Refuses, n.Load, n.Bottleneck = nil, "", "", 0, ""
	if other := s.nameConflict(n); other != nil {
		return sheaf.Conflict.Errorf("another node is called %s: %s at %s", n.Name, other.ID, other.Address).WithField("name").
			WithHint("give this node another name, or stop the other one and wait until it is down")
	}
	old := s.Node(n.ID)
	if old != nil {
		if (old.Transient == nil) != (n.Transient == nil) {
			return sheaf.Conflict.Errorf("node %s cannot change between lasting and transient", n.ID).WithField("node")
		}
		n.Number, n.Session, n.Eligible, n.Registered, n.Drain = old.Number, old.Session+1, old.Eligible, old.Registered, old.Drain
		n.Retired = old.Retired
		if s.hasExecutions(n.Number) {
			n.Joined = false
			n.NewBoot = old.NewBoot || old.BootID != c.BootId
		}
		if old.BootID != c.BootId {
			s.clearPrepareMarks(n.Number)
		}
	} else {
		s.retireLateNode(n)
	}
	s.PutNode(n)
	if old != nil && old.Status == sheaf.NodeDown {
		s.swapHolders(n)
	}
	if n.Remote != "" {
		s.clearSilence(n)
	}
	s.reply.Session = n.Session
	return nil
}

// nameConflict returns another ready node with n's name, or nil. A node that is down does not reserve its name, since its
// machine may be replaced.
func (s *step) nameConflict(n *state.Node) *state.Node {
	for _, other := range s.NodesNamed(n.Name) {
		if other.ID != n.ID && n.Name != "" && other.Status == sheaf.NodeReady {
			return other
		}
	}
	return nil
}

// hasExecutions reports whether an execution is valid on a node.
func (s *step) hasExecutions(node uint32) bool {
	return slices.ContainsFunc(s.LiveRuns(), func(id sheaf.RunID) bool { return s.isAssigned(s.Peek(id), node) })
}

// isAssigned reports whether an execution of a run is valid on a node.
func (s *step) isAssigned(r *state.Run, node uint32) bool {
	if r.Split.Active && r.Split.Node == node || r.Merge.Active && r.Merge.Node == node || r.Reduce.Active && r.Reduce.Node == node {
		return true
	}
	if r.Partitions == nil || r.Stopping() {
		return false
	}
	return r.Partitions.OnNode(node).Assigned > 0 ||
		r.Backups > 0 && slices.ContainsFunc(s.Backups(r.ID), func(b *state.Backup) bool { return b.Node == node })
}

func (s *step) setNodeEligibility(c *SetNodeEligibility) error {
	old := s.Node(sheaf.NodeID(c.Node))
	if old == nil {
		return sheaf.NotFound.Errorf("there is no node %s", c.Node)
	}
	if c.Eligible && old.Drain != nil && old.Drain.Done == nil {
		return sheaf.Conflict.Errorf("node %s is being drained", c.Node).WithHint("agent node drain -cancel " + c.Node)
	}
	n := *old
	n.Eligible = c.Eligible
	if c.Eligible {
		n.Drain = nil
	}
	s.PutNode(&n)
	return nil
}

func (s *step) nodeLost(c *NodeLost) error {
	old := s.Node(sheaf.NodeID(c.Node))
	if old == nil {
		return sheaf.NotFound.Errorf("there is no node %s", c.Node)
	}
	if old.Session != c.Session || old.Status == sheaf.NodeDown || old.Remote != "" {
		return nil
	}
	n := *old
	n.Status, n.Joined, n.LostMs = sheaf.NodeDown, false, s.TimeMs()
	s.PutNode(&n)
	s.swapHolders(&n)
	var ending attemptEnd = endFree{}
	reason := "node " + string(n.ID) + " was lost"
	if c.Left && n.Transient != nil {
		defer s.DeleteNode(&n)
	} else {
		ending = endLoss{reason: reason}
		s.noteLostPartitions(&n)
	}
	for _, id := range s.LiveRuns() {
		before := s.Peek(id)
		for _, k := range runKinds {
			if e := runExec(before, k); e.Active && e.Node == n.Number {
				s.endExec(s.Run(id), k, ending)
			}
		}
		ended := s.endPartitionsOn(id, &n, ending) != nil
		if before.PartitionFor(n.Number) >= 0 {
			s.failBound(s.Run(id), &n, sheaf.FailLosses, reason)
			ended = true
		}
		if ended {
			s.advance(s.Run(id))
		}
	}
	return nil
}

// endPartitionsOn ends every valid attempt at a run's partitions on a node, and returns them, or nil. Call it before
// other changes to the run's partitions.
func (s *step) endPartitionsOn(id sheaf.RunID, n *state.Node, ending attemptEnd) *wire.Executions {
	before := s.Peek(id)
	if before.Partitions == nil || before.Stopping() {
		return nil
	}
	e := &wire.Executions{Run: string(id), Generation: before.Generation}
	for _, b := range s.Backups(id) {
		if r := s.Run(id); b.Node == n.Number && !r.Stopping() {
			state.AppendExecution(e, int(b.Partition), b.Attempt)
			s.endAttempt(r, int(b.Partition), b.Attempt, n, ending)
		}
	}
	for i, row := range before.Partitions.RowsOn(sheaf.PartitionAssigned, n.Number) {
		r := s.Run(id)
		if r.Stopping() {
			break
		}
		state.AppendExecution(e, i, row.Attempt)
		s.endAttempt(r, i, row.Attempt, n, ending)
	}
	if len(e.First) == 0 {
		return nil
	}
	return e
}

func (s *step) advanceTime(*AdvanceTime) error {
	now := s.TimeMs()
	for _, id := range s.LiveRuns() {
		r := s.Peek(id)
		if r.DeadlineMs == 0 || r.DeadlineMs > now || r.Stop != state.StopNone {
			continue
		}
		if r.WaitsForRows() {
			s.stop(s.Run(id), state.StopSplit, rowsMissing(r))
		} else if !s.waiveAtTimeout(s.Run(id)) {
			s.stop(s.Run(id), state.StopTimeout, "the run took longer than its timeout of "+r.Job.Timeout.String())
		}
	}
	return nil
}
