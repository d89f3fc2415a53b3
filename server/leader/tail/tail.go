// Package tail shortens the tail of runs: it starts backups for slow partitions, and moves work that is queued on busy nodes to idle
// ones. Package straggler makes the decisions; this package has the timers and carries them out.
package tail

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/leader/placement"
	"github.com/sheaf-run/agent/server/leader/planner"
	"github.com/sheaf-run/agent/server/leader/straggler"
	"github.com/sheaf-run/agent/server/leader/tracker"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// minInterval is the minimum time between two checks of one run.
	minInterval = 100 * time.Millisecond
	// cooldownFactor is how many times the duration of a check the run is left alone after it.
	cooldownFactor = 9
	// queueInterval is the time between checks while work is queued on a transient node. Others of its pool may join at any time.
	queueInterval = time.Second
)

// Hub is the part of the clients' sessions that a Controller uses.
type Hub interface {
	Retract(ctx context.Context, node sheaf.NodeID, run sheaf.RunID, limit int) error
	CancelBackups(ctx context.Context, run sheaf.RunID, node sheaf.NodeID, backups []*state.Backup) error
	BackupsPlaced(run sheaf.RunID)
}

// Controller checks the runs in which an execution may have become slow, or may be queued on a busy node while others are idle.
type Controller struct {
	control.Loop
	hub       Hub
	tracker   *tracker.Tracker
	evaluator *placement.Evaluator
	planner   *planner.Planner

	mu      sync.Mutex
	runs    map[sheaf.RunID]*schedule
	backups map[sheaf.RunID]int // as last counted
}

// schedule says when to check a run.
type schedule struct {
	requested   bool      // check at notBefore
	notBefore   time.Time // end of the cooldown
	due         time.Time // check at this time even without a request; zero means never
	retractedAt stage     // when work was last retracted
}

// stage changes when a partition of a run ends, or a node that can run it joins.
type stage struct {
	ended  int
	newest uint64 // the highest number of a node
}

// New returns the controller of a term.
func New(env control.Env, hub Hub, t *tracker.Tracker, e *placement.Evaluator, p *planner.Planner) *Controller {
	c := &Controller{
		Loop: control.NewLoop(env), hub: hub, tracker: t, evaluator: e, planner: p,
		runs: map[sheaf.RunID]*schedule{}, backups: map[sheaf.RunID]int{},
	}
	for r := range env.Snapshot().LiveRuns() {
		c.RecountBackups(r)
	}
	return c
}

// Check requests a check of a run, unless it has only one partition and so none to compare that with.
func (c *Controller) Check(r *state.Run) {
	if r.Partitions == nil || r.Partitions.Len() < 2 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.runs[r.ID]
	if s == nil {
		s = &schedule{}
		c.runs[r.ID] = s
	}
	if !s.requested {
		s.requested = true
		c.Wake()
	}
}

// Forget drops a run that has ended.
func (c *Controller) Forget(run sheaf.RunID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.runs, run)
	delete(c.backups, run)
}

// RecountBackups reports whether a run has fewer backups than at the last call: an original or its backup was committed, or both have
// ended.
func (c *Controller) RecountBackups(r *state.Run) (fewer bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	fewer = r.Backups < c.backups[r.ID]
	if r.Backups == 0 {
		delete(c.backups, r.ID)
	} else {
		c.backups[r.ID] = r.Backups
	}
	return fewer
}

// takeDue returns the runs to check now, and the time until the next check.
func (c *Controller) takeDue(now time.Time) (runs []sheaf.RunID, next time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	next = time.Hour
	for id, s := range c.runs {
		due := s.due
		if s.requested {
			due = s.notBefore
		}
		switch {
		case !s.requested && due.IsZero():
		case due.After(now):
			next = min(next, due.Sub(now))
		default:
			runs = append(runs, id)
			s.requested, s.due = false, time.Time{}
		}
	}
	return runs, next
}

// mayRetract reports whether work may be retracted: once in each stage, so that work which is placed on the same node
// again does not cycle.
func (c *Controller) mayRetract(run sheaf.RunID, now stage) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.runs[run]
	if s == nil || s.retractedAt == now {
		return false
	}
	s.retractedAt = now
	return true
}

// reschedule starts the cooldown after a check that began at start. If next is positive, another check is due after it.
func (c *Controller) reschedule(run sheaf.RunID, start time.Time, next time.Duration) {
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.runs[run]; s != nil {
		s.notBefore = now.Add(max(minInterval, cooldownFactor*now.Sub(start)))
		if next > 0 {
			s.due = now.Add(max(next, minInterval))
		}
	}
}

// Run checks runs until ctx is done.
func (c *Controller) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		runs, idle := c.takeDue(time.Now())
		for _, id := range runs {
			start := time.Now()
			next, err := c.checkRun(ctx, id, start)
			if ctx.Err() != nil {
				return ctx.Err()
			}
			if err != nil {
				c.Logger.Warn("cannot check a run for slow partitions", "run", id, "error", err)
				next = control.RetryDelay
			}
			c.reschedule(id, start, next)
			idle = minInterval
		}
		select {
		case <-ctx.Done():
		case <-c.Woken():
			_ = wait.Sleep(ctx, minInterval/4) // batches requests that arrive together
		case <-time.After(idle):
		}
	}
	return ctx.Err()
}

// checkRun acts on the tail of one run, and returns when to check it again at the latest.
func (c *Controller) checkRun(ctx context.Context, id sheaf.RunID, now time.Time) (time.Duration, error) {
	snap := c.Snapshot()
	r := snap.Run(id)
	if r == nil || r.Status.Terminal() {
		c.Forget(id)
		return 0, nil
	}
	if r.Status != sheaf.RunRunning || r.Partitions == nil || r.Stopping() || r.Paused() || r.Nodes != nil {
		return 0, nil
	}
	req, ok := c.tracker.Tail(r, now)
	if !ok {
		return 0, nil
	}
	req.Backups = hasBackups(snap, r)
	req.Pending, req.InFlight, req.ActiveBackups = r.Need(c.Clock.NowMs()).Ready, r.InFlight(), r.Backups
	var nodes []straggler.Node
	req.Nodes = func() []straggler.Node {
		nodes = c.describeNodes(snap, r)
		return nodes
	}
	plan, current := straggler.Decide(req), stage{ended: req.Durations.Len()}
	for _, x := range nodes {
		if n := snap.Node(x.ID); n != nil && x.Feasible {
			current.newest = max(current.newest, uint64(n.Number))
			if n.Transient != nil && x.Assigned > x.Slots {
				plan.Recheck = min(cmp.Or(plan.Recheck, queueInterval), queueInterval)
			}
		}
	}
	if err := c.placeBackups(ctx, snap, id, plan.Backups); err != nil {
		return 0, err
	}
	if len(plan.Retractions) == 0 || !c.mayRetract(id, current) {
		return plan.Recheck, nil
	}
	for _, x := range plan.Retractions {
		if err := c.hub.Retract(ctx, x.Node, id, x.Most); err != nil {
			return 0, fmt.Errorf("retract work from node %s: %w", x.Node, err)
		}
	}
	return plan.Recheck, nil
}

// describeNodes describes the nodes for package straggler.
func (c *Controller) describeNodes(snap *state.Snapshot, r *state.Run) []straggler.Node {
	nodes, feasible := c.evaluator.FeasibleSlots(snap, r)
	slowness := c.tracker.Slowness(r.ID)
	list := make([]straggler.Node, len(nodes))
	for i := range nodes {
		n := &nodes[i]
		slots, ok := feasible[n.ID]
		if !ok {
			slots = n.Slots
		}
		list[i] = straggler.Node{ID: n.ID, Feasible: ok, Slots: slots, Assigned: n.Assigned, Load: n.Load, Failed: n.Failed,
			Slowness: slowness[n.ID]}
	}
	return list
}

// killReplaced kills the backups that new ones replace, and returns the new ones to place. It drops replacements for backups that have
// already ended.
func (c *Controller) killReplaced(
	ctx context.Context, snap *state.Snapshot, run sheaf.RunID, backups []straggler.Backup,
) (toPlace []straggler.Backup, err error) {
	byNode := map[sheaf.NodeID][]*state.Backup{}
	for _, b := range backups {
		if b.Replaces {
			old := snap.Backup(run, b.Partition)
			if old == nil {
				continue
			}
			n := snap.NodeByNumber(old.Node)
			if n == nil || n.ID == b.Node {
				continue
			}
			byNode[n.ID] = append(byNode[n.ID], old)
		}
		toPlace = append(toPlace, b)
	}
	for node, replaced := range byNode {
		if err := c.hub.CancelBackups(ctx, run, node, replaced); err != nil {
			return nil, err
		}
		for _, old := range replaced {
			c.tracker.BackupReplaced(run, old, time.Now())
		}
	}
	return toPlace, nil
}

func (c *Controller) placeBackups(ctx context.Context, snap *state.Snapshot, run sheaf.RunID, backups []straggler.Backup) error {
	backups, err := c.killReplaced(ctx, snap, run, backups)
	if err != nil || len(backups) == 0 {
		return err
	}
	byNode := map[sheaf.NodeID]sheaf.Ranges{}
	for _, b := range backups {
		byNode[b.Node] = byNode[b.Node].Union(sheaf.Ranges{{First: b.Partition, Last: b.Partition}})
	}
	plan := planner.Plan{Run: run, Kind: wire.Kind_KIND_PARTITION, Backup: true}
	for id, partitions := range byNode {
		if n := snap.Node(id); n != nil {
			plan.Placements = append(plan.Placements, scheduler.Placement{Node: id, Session: n.Session, Partitions: partitions})
		}
	}
	if _, err := c.planner.Submit(ctx, plan); err != nil {
		return fmt.Errorf("place backups: %w", err)
	}
	snap = c.Snapshot()
	for _, b := range backups {
		if placed := snap.Backup(run, b.Partition); placed != nil {
			c.tracker.BackupPlaced(run, placed, b.Node, b.Reason)
			c.Logger.Info("starting a backup for a slow partition", "run", run, "partition", b.Partition, "node", b.Node,
				"because", b.Reason)
		}
	}
	c.hub.BackupsPlaced(run)
	return nil
}

// hasBackups reports whether slow partitions of a run may run twice. A task without a network allows that by default, because it can
// have no effect. In a pod it has a network nevertheless.
func hasBackups(snap *state.Snapshot, r *state.Run) bool {
	if t := &r.Job.Task; r.Job.Backups && t.IsContainer() && t.Network == sheaf.NetworkNone {
		for n := range snap.Nodes() {
			if n.IsPod() && n.Attributes[sheaf.DigestAttribute] == r.Image {
				return false
			}
		}
	}
	return r.Job.Backups
}
