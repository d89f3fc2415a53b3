package leader

import (
	"context"
	"errors"
	"time"

	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// transientNodeTTL is how long a lost transient client is listed: long enough to see that it was lost.
	transientNodeTTL = 10 * time.Minute
	// lastingNodeTTL is how long a lasting client that is down and holds nothing is listed: longer than most repairs.
	lastingNodeTTL = 7 * 24 * time.Hour
	// forgetInterval is the interval between checks. Nothing waits for them.
	forgetInterval = 30 * time.Second
)

// nodeReaper forgets nodes that have been down for long.
type nodeReaper struct{ control.Loop }

// Run implements component.
func (r *nodeReaper) Run(ctx context.Context) error {
	return r.Reconcile(ctx, "cannot forget nodes", func(ctx context.Context) (next time.Duration, err error) {
		for _, n := range expiredNodes(r.Snapshot(), r.Clock.NowMs()) {
			_, purgeErr := r.Propose(ctx,
				&fsm.ChangeNode{Node: string(n.ID), Change: &fsm.ChangeNode_Purge_{Purge: &fsm.ChangeNode_Purge{}}})
			err = errors.Join(err, control.IgnoreStale(purgeErr))
		}
		return forgetInterval, err
	})
}

// expiredNodes returns the nodes to forget. A lasting client stays while a run may need it, or if an operator has excluded it: it would
// come back eligible.
func expiredNodes(snap *state.Snapshot, nowMs int64) (expired []*state.Node) {
	for n := range snap.Nodes() {
		down := time.Duration(nowMs-n.LostMs) * time.Millisecond
		switch {
		case n.Status != sheaf.NodeDown:
		case n.Transient != nil && down >= transientNodeTTL,
			down >= lastingNodeTTL && (n.Eligible || n.Drain != nil) && !isNeeded(snap, n):
			expired = append(expired, n)
		}
	}
	return expired
}

// isNeeded reports whether a node stores outputs, or has listed the files of an unfinished run.
func isNeeded(snap *state.Snapshot, n *state.Node) bool {
	for r := range snap.LiveRuns() {
		if r.Split.Done && r.Split.Node == n.Number {
			return true
		}
	}
	_, outputs := snap.Remaining(n)
	return outputs > 0
}
