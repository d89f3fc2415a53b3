package fsm

import (
	"time"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// changeNode drains a node, puts it back into use, or forgets it.
func (s *step) changeNode(c *ChangeNode) error {
	old := s.Node(sheaf.NodeID(c.Node))
	if old == nil {
		return sheaf.NotFound.Errorf("there is no node %s", c.Node)
	}
	n := *old
	switch b := c.Change.(type) {
	case *ChangeNode_Drain_:
		return s.drain(&n, b.Drain)
	case *ChangeNode_EndDrain_:
		return s.endDrain(&n, b.EndDrain)
	case *ChangeNode_Purge_:
		return s.purge(old, b.Purge)
	case *ChangeNode_Tell_:
		return nil
	}
	return sheaf.Invalid.Errorf("the command does not say how to change node %s", c.Node)
}

// drain starts to drain a node, or changes the deadline of a drain in progress.
func (s *step) drain(n *state.Node, c *ChangeNode_Drain) error {
	if n.Status == sheaf.NodeDown {
		return sheaf.Conflict.Errorf("node %s is down: nothing runs there, and its outputs cannot be read", n.ID).
			WithHint("start its agent and drain it, or forget it: agent node purge " + string(n.ID))
	}
	d := sheaf.NodeDrain{Began: time.UnixMilli(s.TimeMs()).UTC()}
	if n.Drain != nil && n.Drain.Done == nil {
		d.Began = n.Drain.Began
	}
	if c.DeadlineMs > 0 {
		timestamp := time.UnixMilli(c.DeadlineMs).UTC()
		d.Deadline = &timestamp
	}
	n.Eligible, n.Drain = false, &d
	s.PutNode(n)
	return nil
}

func (s *step) endDrain(n *state.Node, c *ChangeNode_EndDrain) error {
	switch {
	case c.Cancel && n.Drain == nil:
		return sheaf.Conflict.Errorf("node %s is not being drained", n.ID)
	case c.Cancel:
		n.Eligible, n.Drain = true, nil
		s.PutNode(n)
		return nil
	case n.Drain == nil || n.Drain.Done != nil:
		return nil
	case s.hasExecutions(n.Number) || s.holdsOutputs(n.Number):
		return sheaf.Conflict.Errorf("node %s is not empty yet", n.ID)
	}
	d := *n.Drain
	timestamp := time.UnixMilli(s.TimeMs()).UTC()
	d.Done = &timestamp
	n.Drain = &d
	s.PutNode(n)
	return nil
}

// holdsOutputs reports whether a node is a holder of committed outputs or merged results.
func (s *step) holdsOutputs(node uint32) bool {
	for r := range s.Runs() {
		if r.IsHeldOn(node) {
			return true
		}
	}
	return false
}

// purge forgets a node. Rows still refer to its number, which reads as a node that is permanently down.
func (s *step) purge(n *state.Node, c *ChangeNode_Purge) error {
	if n.Status != sheaf.NodeDown {
		return sheaf.Conflict.Errorf("node %s is %s", n.ID, n.Status).
			WithHint("only a node that is down can be forgotten: drain it, stop its agent, and wait until it is down")
	}
	if left := s.OnlyCopies(n); left > 0 && !c.Force {
		return sheaf.Conflict.Errorf("%d outputs lie only on node %s", left, n.ID).
			WithHint("start its agent and drain it, or give them up with -force")
	}
	s.DeleteNode(n)
	return nil
}

// moveOutputs records that outputs are now stored on another node, which has copied them. It skips outputs that have changed since they
// were copied. From [level.Copies] on, the leader logs ChangeCopies instead.
func (s *step) moveOutputs(c *MoveOutputs) error {
	o := c.Outputs
	if o == nil || len(o.First) != len(o.Count) || len(o.First) != len(o.Attempt) {
		return sheaf.Invalid.New("no outputs are named")
	}
	from, to := s.Node(sheaf.NodeID(c.From)), s.Node(sheaf.NodeID(c.To))
	switch {
	case s.Level() >= level.Copies:
		return sheaf.Conflict.New("the level of the log has risen")
	case from == nil:
		return sheaf.NotFound.Errorf("there is no node %s", c.From)
	case to == nil || to.Status != sheaf.NodeReady:
		return sheaf.Conflict.Errorf("node %s is not ready", c.To)
	case to.Transient != nil:
		return sheaf.Conflict.Errorf("node %s is transient, and stores no outputs", c.To)
	case from.Number == to.Number:
		return sheaf.Invalid.Errorf("node %s has these outputs already", c.To)
	}
	r := s.Run(sheaf.RunID(o.Run))
	if r == nil {
		return s.runNotFound(o.Run)
	}
	if res := r.Result; c.MergeAttempt > 0 && res.Sealed && res.Attempt == c.MergeAttempt && res.Node == from.Number {
		r.Change().Result.Node = to.Number
		s.reply.Moved++
	}
	if r.Partitions == nil {
		return nil
	}
	t := r.Table()
	for i, first := range o.First {
		if e := r.Reduce; r.IsReduce(int(first)+int(o.Count[i])-1) && e.Done && e.Attempt == o.Attempt[i] && e.Node == from.Number {
			r.Change().Reduce.Node = to.Number
			s.reply.Moved++
		}
		end := min(int(first)+int(o.Count[i]), t.Len())
		for p := int(first); p < end; p++ {
			s.moveCheckpoint(r, p, o.Attempt[i], from, to)
			row := t.Row(p)
			if (row.State == sheaf.PartitionSucceeded || row.State == sheaf.PartitionFailed) && row.Attempt == o.Attempt[i] &&
				row.Node == from.Number {
				row.Node = to.Number
				t.Set(p, row)
				s.reply.Moved++
			}
		}
	}
	return nil
}

// recordLost records which outputs of a finished run are lost.
func (s *step) recordLost(r *state.RunTxn, o *wire.Executions) {
	if r.Partitions == nil {
		return
	}
	var lost sheaf.Ranges
	for i, first := range o.First {
		if e := r.Reduce; r.IsReduce(int(first)+int(o.Count[i])-1) && e.Done && e.Attempt == o.Attempt[i] && !e.Lost {
			r.Change().Reduce.Lost = true
			s.reply.Lost++
		}
		end := min(int(first)+int(o.Count[i]), r.Partitions.Len())
		for p := int(first); p < end; p++ {
			if row := r.Partitions.Row(p); row.State == sheaf.PartitionSucceeded && row.Attempt == o.Attempt[i] && !r.Lost.Contains(p) {
				lost = append(lost, sheaf.Range{First: p, Last: p})
			}
		}
	}
	if len(lost) == 0 {
		return
	}
	all := r.Lost.Union(lost)
	s.reply.Lost += all.Len() - r.Lost.Len()
	r.Change().Lost = all[:min(len(all), state.MaxLost)]
}
