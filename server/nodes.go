package server

import (
	"cmp"
	"context"
	"time"

	"github.com/sheaf-run/agent/internal/network/membership"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/leader"
	"github.com/sheaf-run/agent/server/leader/placement"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// SetEligible sets whether a node gets new work.
func (s *Server) SetEligible(ctx context.Context, id sheaf.NodeID, eligible bool) (uint64, error) {
	return s.write(ctx, &fsm.SetNodeEligibility{Node: string(id), Eligible: eligible})
}

// Drain drains a node, or changes the deadline of a drain. Executions that still run at the deadline are killed and placed elsewhere. A
// deadline of 0 means immediately, a negative one never.
func (s *Server) Drain(ctx context.Context, id sheaf.NodeID, deadline time.Duration) (uint64, error) {
	t, err := s.currentTerm()
	if err != nil {
		return 0, err
	}
	c := &fsm.ChangeNode_Drain{}
	if deadline >= 0 {
		c.DeadlineMs = t.Clock.NowMs() + max(deadline.Milliseconds(), 1)
	}
	return s.write(ctx, &fsm.ChangeNode{Node: string(id), Change: &fsm.ChangeNode_Drain_{Drain: c}})
}

// CancelDrain makes a drained or draining node eligible again.
func (s *Server) CancelDrain(ctx context.Context, id sheaf.NodeID) (uint64, error) {
	return s.write(ctx,
		&fsm.ChangeNode{Node: string(id), Change: &fsm.ChangeNode_EndDrain_{EndDrain: &fsm.ChangeNode_EndDrain{Cancel: true}}})
}

// Purge removes a node that is down. force removes it even if it has the only copy of some outputs.
func (s *Server) Purge(ctx context.Context, id sheaf.NodeID, force bool) (uint64, error) {
	return s.write(ctx, &fsm.ChangeNode{Node: string(id), Change: &fsm.ChangeNode_Purge_{Purge: &fsm.ChangeNode_Purge{Force: force}}})
}

// Avoided returns the nodes that the scheduler avoids because too many executions fail there, with the reasons;
// none on followers.
func (s *Server) Avoided() map[sheaf.NodeID]string {
	reasons := map[sheaf.NodeID]string{}
	if t := s.term.Load(); t != nil {
		for id, x := range t.Health.Avoided() {
			reasons[id] = x.Reason
		}
	}
	return reasons
}

// DescribeNodes returns a function that describes a node with its present load, and with the leader's reasons to give it
// less work.
func (s *Server) DescribeNodes(snap *state.Snapshot) func(*state.Node) sheaf.Node {
	t, avoided, loads := s.term.Load(), s.Avoided(), placement.Loads(snap)
	bottlenecks := placement.Bottlenecks(snap)
	return func(n *state.Node) sheaf.Node {
		node := n.Node
		node.Bottleneck = bottlenecks[n.Number]
		node.Avoided, node.Refuses, node.Load = avoided[n.ID], "", loads[n.Number]
		if t != nil {
			node.Refuses = t.Tracker.Rejection(n.ID)
			node.Avoided = cmp.Or(t.Prober.Status(&n.Node).Problem, node.Avoided)
		}
		return node
	}
}

// MemberNode describes the connected node with a name. It returns nil until the leader has probed it.
func (s *Server) MemberNode(name string) *membership.Node {
	t := s.term.Load()
	for _, n := range s.store.Snapshot().NodesNamed(name) {
		if t == nil || !t.Hub.Connected(n.ID) {
			continue
		}
		if probe := t.Prober.Status(&n.Node); probe.IsReachable || probe.Problem != "" {
			return &membership.Node{Drivers: n.Drivers, Unreachable: probe.Problem}
		}
	}
	return nil
}

// describeUnreachable says which nodes the servers cannot reach. Of a finished run it names only those with its outputs.
func describeUnreachable(t *leader.Term, snap *state.Snapshot, r *state.Run) (lines []string) {
	for n := range snap.Nodes() {
		problem := t.Prober.Status(&n.Node).Problem
		if problem != "" && len(lines) < maxAvoidedListed && (!r.Status.Terminal() || r.IsHeldOn(n.Number)) {
			lines = append(lines, "node "+n.Name+": "+problem)
		}
	}
	return lines
}

// DrainProgress returns the progress of a node's drain.
// Only the leader knows the reasons for a delay.
func (s *Server) DrainProgress(id sheaf.NodeID) (sheaf.DrainProgress, error) {
	snap := s.store.Snapshot()
	n := snap.Node(id)
	if n == nil {
		return sheaf.DrainProgress{}, sheaf.NotFound.Errorf("there is no node %s", id)
	}
	p := sheaf.DrainProgress{Node: n.Node, Waiting: []string{}}
	p.Running, p.Outputs = snap.Remaining(n)
	if t := s.term.Load(); t != nil {
		p.Waiting = append(p.Waiting, t.Drainer.WaitReasons(n, p.Running)...)
		p.Blocked = p.Outputs > 0 && t.Drainer.IsBlocked(n)
	}
	return p, nil
}
