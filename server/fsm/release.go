package fsm

import (
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// release ends executions on a node without a result. It skips executions that are no longer valid there, since they
// have already ended.
func (s *step) release(c *Release) error {
	old := s.Node(sheaf.NodeID(c.Node))
	switch {
	case old == nil:
		return sheaf.NotFound.Errorf("there is no node %s", c.Node)
	case old.Session != c.Session || old.Status == sheaf.NodeDown:
		return sheaf.Conflict.Errorf("session %d of node %s is over", c.Session, c.Node)
	}
	if c.Reconciled && !old.Joined {
		n := *old
		n.Joined, n.NewBoot = true, false
		s.PutNode(&n)
	}
	if PlantedFault != faultLostRelease {
		for _, e := range c.Free {
			s.endExecutions(e, old, endFree{})
		}
	}
	for _, e := range c.Lost {
		s.endExecutions(e, old, endLoss{reason: "node " + c.Node + s.text(textRestarted)})
	}
	return nil
}

// endExecutions ends the executions in e that are valid on n.
func (s *step) endExecutions(e *wire.Executions, n *state.Node, ending attemptEnd) {
	r := s.Run(sheaf.RunID(e.Run))
	if r == nil || len(e.First) != len(e.Count) || len(e.First) != len(e.Attempt) {
		return
	}
	ended := &wire.Executions{Run: e.Run, Generation: e.Generation, Kind: e.Kind}
	for i, first := range e.First {
		if e.Kind != wire.Kind_KIND_PARTITION {
			if runExec(r.Run, e.Kind).Valid(e.Attempt[i], n.Number) {
				s.endExec(r, e.Kind, ending)
				state.AppendExecution(ended, int(first), e.Attempt[i])
			}
			continue
		}
		if r.Partitions == nil {
			continue
		}
		end := min(int(first)+int(e.Count[i]), r.Partitions.Len())
		for p := int(first); p < end && !r.Stopping(); p++ {
			if s.valid(r, r.Table().Row(p), p, e.Attempt[i], n) {
				s.endAttempt(r, p, e.Attempt[i], n, ending)
				state.AppendExecution(ended, p, e.Attempt[i])
			}
		}
	}
	if len(ended.First) > 0 {
		s.reply.Ended = append(s.reply.Ended, ended)
	}
	s.advance(r)
}
