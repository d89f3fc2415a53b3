// Package drain empties nodes. It retracts their queued work, kills what still runs at the deadline, and ends the drain once package copier
// has moved their outputs.
package drain

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/leader/copier"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// retryDelay is the wait before queued work is retracted from a node again.
const retryDelay = time.Second

// Hub is the part of the clients' sessions that a Drainer uses.
type Hub interface {
	Evict(ctx context.Context, node sheaf.NodeID, overdue time.Duration) error
	Retract(ctx context.Context, node sheaf.NodeID, run sheaf.RunID, limit int) error
}

// Drainer drains the nodes that are marked for it.
type Drainer struct {
	control.Loop
	hub    Hub
	copier *copier.Copier
	active atomic.Bool

	retractedAt map[sheaf.NodeID]map[sheaf.RunID]time.Time // of the nodes being drained; only Run uses it
}

// New returns the drainer of a term.
func New(env control.Env, hub Hub, copies *copier.Copier) *Drainer {
	return &Drainer{Loop: control.NewLoop(env), hub: hub, copier: copies, retractedAt: map[sheaf.NodeID]map[sheaf.RunID]time.Time{}}
}

func (d *Drainer) drainage(n *state.Node) (x copier.Drainage) {
	d.copier.Read(func(core *copier.Core, snap *state.Snapshot, nowMs int64) { x = core.Drainage(snap, n, nowMs) })
	return x
}

// Active reports whether a node is being drained, so that any change is a reason to call Wake.
func (d *Drainer) Active() bool { return d.active.Load() }

// WaitReasons lists the reasons why a node with that many running executions is not drained yet.
func (d *Drainer) WaitReasons(n *state.Node, running int) (waits []string) {
	if n.Drain == nil || n.Drain.Done != nil {
		return nil
	}
	if n.Status != sheaf.NodeReady {
		return []string{"the node is down: its outputs cannot be read until it comes back"}
	}
	if running > 0 {
		reason := fmt.Sprintf("%d executions are still running", running)
		if n.Drain.Deadline != nil {
			reason += fmt.Sprintf(", and end in %v at the latest", d.Clock.Until(n.Drain.Deadline.UnixMilli()).Round(time.Second))
		}
		waits = append(waits, reason)
	}
	x := d.drainage(n)
	for _, target := range x.Targets {
		waits = append(waits, fmt.Sprintf("node %s is copying outputs", target))
	}
	if x.Problem != "" {
		waits = append(waits, x.Problem)
	}
	slices.Sort(waits)
	return slices.Compact(waits)
}

// IsBlocked reports whether the outputs of a node that is being drained cannot move at present.
func (d *Drainer) IsBlocked(n *state.Node) bool {
	return n.Drain != nil && (n.Status != sheaf.NodeReady || d.drainage(n).Problem != "")
}

// Run drains nodes until ctx is done.
func (d *Drainer) Run(ctx context.Context) error {
	return d.Reconcile(ctx, "cannot drain nodes", d.drainAll)
}

func (d *Drainer) drainAll(ctx context.Context) (next time.Duration, err error) {
	snap := d.Snapshot()
	active := false
	for n := range snap.Nodes() {
		if n.Drain == nil || n.Drain.Done != nil {
			continue
		}
		active = true
		if n.Status != sheaf.NodeReady || !n.Joined {
			continue // resumes once the node is back and its session is reconciled
		}
		delay, nodeErr := d.drainNode(ctx, snap, n)
		next, err = scheduler.Sooner(next, delay), errors.Join(err, nodeErr)
	}
	d.active.Store(active)
	return next, err
}

// drainNode takes the next steps to empty a node, and returns when to check again; 0 means after the next event.
func (d *Drainer) drainNode(ctx context.Context, snap *state.Snapshot, n *state.Node) (next time.Duration, err error) {
	if d.retractedAt[n.ID] == nil {
		d.retractedAt[n.ID] = map[sheaf.RunID]time.Time{}
	}
	running, outputs := snap.Remaining(n)
	if running > 0 && n.Drain.Deadline != nil {
		next = d.Clock.Until(n.Drain.Deadline.UnixMilli())
		if next == 0 {
			overdue := time.Duration(d.Clock.NowMs()-n.Drain.Deadline.UnixMilli()) * time.Millisecond
			if err := d.hub.Evict(ctx, n.ID, overdue); err != nil {
				return 0, err
			}
			d.Logger.Info("stopping executions on a node whose drain deadline has passed", "node", n.ID, "executions", running)
			return retryDelay, nil
		}
	}
	for r := range snap.LiveRuns() {
		assigned := snap.AssignedOn(r, n.Number)
		if assigned == 0 {
			continue
		}
		retractedAt := d.retractedAt[n.ID]
		elapsed := time.Since(retractedAt[r.ID])
		if elapsed >= retryDelay {
			retractedAt[r.ID], elapsed = time.Now(), 0
			if err := d.hub.Retract(ctx, n.ID, r.ID, assigned); err != nil {
				return 0, err
			}
		}
		next = scheduler.Sooner(next, retryDelay-elapsed)
	}
	if running > 0 || outputs > 0 || d.drainage(n).HasMore {
		return next, nil
	}
	_, err = d.Propose(ctx, &fsm.ChangeNode{Node: string(n.ID), Change: &fsm.ChangeNode_EndDrain_{EndDrain: &fsm.ChangeNode_EndDrain{}}})
	if sheaf.ClassOf(err) == sheaf.Conflict {
		return retryDelay, nil // something was committed there meanwhile
	}
	if err == nil {
		d.Logger.Info("node is drained", "node", n.ID)
		delete(d.retractedAt, n.ID)
	}
	return next, err
}
