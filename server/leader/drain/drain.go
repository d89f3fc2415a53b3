// Package drain empties nodes. It retracts their queued work, kills what still runs at the deadline, and has other nodes copy their
// outputs.
package drain

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// retryDelay is the wait before queued work is retracted from a node again, and before a failed copy is retried.
const retryDelay = time.Second

// Hub is the part of the clients' sessions that a Drainer uses.
type Hub interface {
	Connected(node sheaf.NodeID) bool
	Fetch(node, from *sheaf.Node, f *wire.Fetch) bool
	Evict(ctx context.Context, node sheaf.NodeID, overdue time.Duration) error
	Retract(ctx context.Context, node sheaf.NodeID, run sheaf.RunID, limit int) error
}

// Drainer drains the nodes that are marked for it.
type Drainer struct {
	control.Loop
	hub       Hub
	suspected func(sheaf.NodeID) bool
	active    atomic.Bool

	// Only Run uses these.
	nodes     map[sheaf.NodeID]*progress // of the nodes being drained
	notBefore map[sheaf.NodeID]time.Time // for the next copy to a node that failed one

	mu       sync.Mutex
	lastID   uint64
	moves    map[uint64]*move
	finished []uint64                // moves with a reply that is not in the log yet
	problems map[sheaf.NodeID]string // why the last copy from a node failed
}

// progress records the steps taken for each run on a node that is being drained.
type progress struct {
	retractedAt map[sheaf.RunID]time.Time
	logsCopied  map[sheaf.RunID]bool // those of failed attempts; set even if the copy failed
	// checkpoints has the attempts of those that were copied, also in vain: a task can start again without one.
	checkpoints map[outputKey]uint32
}

// New returns the drainer of a term. Nodes that are suspected of being dead or unreachable get no outputs.
func New(env control.Env, hub Hub, suspected func(sheaf.NodeID) bool) *Drainer {
	return &Drainer{
		Loop: control.NewLoop(env), hub: hub, suspected: suspected, nodes: map[sheaf.NodeID]*progress{},
		notBefore: map[sheaf.NodeID]time.Time{}, moves: map[uint64]*move{}, problems: map[sheaf.NodeID]string{},
	}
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
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, m := range d.moves {
		if m.from == n.ID {
			waits = append(waits, fmt.Sprintf("node %s is copying outputs", m.to))
		}
	}
	if problem := d.problems[n.ID]; problem != "" {
		waits = append(waits, problem)
	}
	slices.Sort(waits)
	return slices.Compact(waits)
}

// IsBlocked reports whether the outputs of a node that is being drained cannot move at present.
func (d *Drainer) IsBlocked(n *state.Node) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return n.Drain != nil && (n.Status != sheaf.NodeReady || d.problems[n.ID] != "")
}

// Run drains nodes until ctx is done.
func (d *Drainer) Run(ctx context.Context) error {
	return d.Reconcile(ctx, "cannot drain nodes", d.drainAll)
}

func (d *Drainer) drainAll(ctx context.Context) (next time.Duration, err error) {
	err = d.commitMoves(ctx)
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
	d.mu.Lock()
	defer d.mu.Unlock()
	d.active.Store(active || len(d.moves) > 0)
	return next, err
}

// drainNode takes the next steps to empty a node, and returns when to check again; 0 means after the next event.
func (d *Drainer) drainNode(ctx context.Context, snap *state.Snapshot, n *state.Node) (next time.Duration, err error) {
	if d.nodes[n.ID] == nil {
		d.nodes[n.ID] = &progress{map[sheaf.RunID]time.Time{}, map[sheaf.RunID]bool{}, map[outputKey]uint32{}}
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
		retractedAt := d.nodes[n.ID].retractedAt
		elapsed := time.Since(retractedAt[r.ID])
		if elapsed >= retryDelay {
			retractedAt[r.ID], elapsed = time.Now(), 0
			if err := d.hub.Retract(ctx, n.ID, r.ID, assigned); err != nil {
				return 0, err
			}
		}
		next = scheduler.Sooner(next, retryDelay-elapsed)
	}
	delay, moving := d.startMoves(snap, n)
	next = scheduler.Sooner(next, delay)
	if running > 0 || outputs > 0 || moving {
		return next, nil
	}
	_, err = d.Propose(ctx, &fsm.ChangeNode{Node: string(n.ID), Change: &fsm.ChangeNode_EndDrain_{EndDrain: &fsm.ChangeNode_EndDrain{}}})
	if sheaf.ClassOf(err) == sheaf.Conflict {
		return retryDelay, nil // something was committed there meanwhile
	}
	if err == nil {
		d.Logger.Info("node is drained", "node", n.ID)
		delete(d.nodes, n.ID)
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.problems, n.ID)
	}
	return next, err
}
