package rpc

import (
	"context"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
)

// DrainSelf drains the calling client, reports how far that is, or makes the client eligible again.
func (s *Service) DrainSelf(ctx context.Context, req *wire.DrainSelfRequest) (*wire.DrainSelfResponse, error) {
	resp, err := s.drainSelf(ctx, req)
	return resp, unaryStatus(ctx, err)
}

func (s *Service) drainSelf(ctx context.Context, req *wire.DrainSelfRequest) (*wire.DrainSelfResponse, error) {
	h, snap, n, err := s.caller(ctx, req.Node)
	if err != nil {
		return nil, err
	}
	c := &fsm.ChangeNode{Node: req.Node}
	switch {
	case req.Step == wire.DrainSelfRequest_STEP_BEGIN:
		c.Change = &fsm.ChangeNode_Drain_{Drain: &fsm.ChangeNode_Drain{DeadlineMs: h.NowMs() + max(req.DeadlineMs, 1)}}
	case req.Step == wire.DrainSelfRequest_STEP_END && n.Drain != nil:
		c.Change = &fsm.ChangeNode_EndDrain_{EndDrain: &fsm.ChangeNode_EndDrain{Cancel: true}}
	}
	if c.Change != nil {
		_, err := h.propose(ctx, fsm.NewCommand(c))
		return &wire.DrainSelfResponse{}, err
	}
	executions, outputs := snap.Remaining(n)
	resp := &wire.DrainSelfResponse{
		Draining: n.Drain != nil && n.Drain.Done == nil, Eligible: n.Eligible, Executions: uint64(executions), Outputs: uint64(outputs),
	}
	for other := range snap.Nodes() {
		resp.Targets = resp.Targets || other.ID != n.ID && other.Placeable() && other.Transient == nil
	}
	return resp, nil
}
