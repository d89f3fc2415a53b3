// Package multiregion runs jobs over several regions. This package is the side of the home region: it watches the other regions, has
// them list inputs, and schedules and reports their partitions. Packages link and share are the side of the regions that take part, and
// package relay carries outputs between the two.
package multiregion

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// silenceThreshold is how long a region must be silent before an event reports it.
const silenceThreshold = 10 * time.Second

// Monitor tracks which other regions respond, and applies the policy of a job when one has been silent for too long. Silence counts from
// the beginning of this term at the earliest: before that, this server did not try to reach the region.
type Monitor struct {
	control.Loop
	connected func(sheaf.NodeID) bool
	firstSeen map[generation]time.Time // of each live run in this term; used only by Run

	mu          sync.Mutex
	silentSince map[string]time.Time     // of regions without a session
	reported    map[string]bool          // an event has reported the region's silence
	outages     map[sheaf.RunID][]Outage // neither the map nor its slices change once they are stored

	notAccepted sync.Map // its keys are the regions that wait for an operator to accept the state of this one

	blocked map[string]map[sheaf.RunID]blockage // by region
}

// generation identifies a generation of a run.
type generation struct {
	run    sheaf.RunID
	number uint32
}

// NewMonitor returns the monitor of a term. connected reports whether a region has a session.
func NewMonitor(env control.Env, connected func(sheaf.NodeID) bool) *Monitor {
	m := &Monitor{
		Loop: control.NewLoop(env), connected: connected, silentSince: map[string]time.Time{}, reported: map[string]bool{},
		blocked: map[string]map[sheaf.RunID]blockage{},
	}
	for _, n := range env.Snapshot().Regions() {
		m.silentSince[n.Remote] = time.Now()
	}
	return m
}

// Registered records that a region has registered. If it has no session yet, its silence restarts.
func (m *Monitor) Registered(region string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, silent := m.silentSince[region]; silent {
		m.silentSince[region] = time.Now()
	}
}

// SetNotAccepted records that a region opens no session until an operator there accepts the state of this one.
func (m *Monitor) SetNotAccepted(region string) { m.notAccepted.Store(region, nil) }

// NotAccepted describes such regions among those of a run.
func (m *Monitor) NotAccepted(snap *state.Snapshot, r *state.Run) (reasons []string) {
	if r.Spread == nil {
		return nil
	}
	for _, n := range snap.Regions() {
		_, waits := m.notAccepted.Load(n.Remote)
		if waits && (r.Excludes(n) == "" || slices.Contains(r.Spread.Silent, n.Number)) {
			reasons = append(reasons, fmt.Sprintf("region %s takes no work of this region, which was restored, "+
				"until you run `agent region accept -region %[1]s %s`", n.Remote, r.Spread.Home))
		}
	}
	return reasons
}

// SetConnected records that the session of a region has begun or ended.
func (m *Monitor) SetConnected(region string, connected bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if connected {
		delete(m.silentSince, region)
		delete(m.reported, region)
		m.notAccepted.Delete(region)
	} else {
		m.silentSince[region] = time.Now()
		m.Wake()
	}
}

// SilentSince returns when a region was last heard from, or the zero time if it is connected.
func (m *Monitor) SilentSince(region string) time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.silentSince[region]
}

// silence returns how long a region has been silent; 0 if it has a session.
func (m *Monitor) silence(region string) time.Duration {
	if since := m.SilentSince(region); !since.IsZero() {
		return time.Since(since)
	}
	return 0
}

// markReported reports whether the silence of a region had not been reported before.
func (m *Monitor) markReported(region string) (first bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	first, m.reported[region] = !m.reported[region], true
	return first
}

// RunChanged wakes the monitor if one of a run's regions has no session.
func (m *Monitor) RunChanged(r *state.Run) {
	if r.Spread != nil && slices.ContainsFunc(r.Job.Multiregion.Regions, func(x sheaf.RegionCount) bool {
		return x.Name != r.Spread.Home && !m.connected(sheaf.RegionNode(x.Name))
	}) {
		m.Wake()
	}
}

// Run acts on silent regions until ctx is done.
func (m *Monitor) Run(ctx context.Context) error {
	return m.Reconcile(ctx, "cannot act on the silence of a region", m.checkAll)
}

func (m *Monitor) checkAll(ctx context.Context) (next time.Duration, err error) {
	snap := m.Snapshot()
	for _, n := range snap.Regions() {
		switch silence := m.silence(n.Remote); {
		case silence == 0:
		case silence < silenceThreshold:
			next = scheduler.Sooner(next, silenceThreshold-silence)
		case m.markReported(n.Remote):
			m.Logger.Warn("a region does not answer", "region", n.Remote, "for", silence.Round(time.Second))
			event := &fsm.ChangeNode_Tell_{Tell: &fsm.ChangeNode_Tell{Avoided: true, Reason: "it does not answer"}}
			if _, err := m.Propose(ctx, &fsm.ChangeNode{Node: string(n.ID), Change: event}); err != nil {
				return 0, err
			}
		}
	}
	firstSeen := map[generation]time.Time{}
	for r := range snap.LiveRuns() {
		if r.Spread == nil {
			continue
		}
		key := generation{r.ID, r.Generation}
		firstSeen[key] = cmp.Or(m.firstSeen[key], time.Now())
		for _, x := range r.Job.Multiregion.Regions {
			left, regionErr := m.checkRegion(ctx, snap, r, x.Name, time.Since(firstSeen[key]))
			next, err = scheduler.Sooner(next, left), errors.Join(err, regionErr)
		}
	}
	m.firstSeen = firstSeen
	return next, err
}

// checkRegion applies the policy of a run's job if a region has been silent for too long, or returns the time until then. Each
// generation of a run gets the whole grace period: age is how long this term has known it.
func (m *Monitor) checkRegion(
	ctx context.Context, snap *state.Snapshot, r *state.Run, region string, age time.Duration,
) (time.Duration, error) {
	c, elapsed := &fsm.RegionSilent{Run: string(r.ID), Region: region}, age
	if n := snap.Node(sheaf.RegionNode(region)); n != nil {
		silence := m.silence(region)
		if silence == 0 {
			return m.checkBlocked(ctx, snap, r, n, age)
		}
		c.Session, elapsed = n.Session, min(age, silence)
	}
	if !snap.SilenceMatters(r, region) {
		return 0, nil
	}
	if left := time.Duration(r.Job.Multiregion.Grace) - elapsed; left > 0 && !r.WasRemoved(snap, region) {
		return left, nil
	}
	return 0, m.proposeSilent(ctx, c)
}

func (m *Monitor) proposeSilent(ctx context.Context, c *fsm.RegionSilent) error {
	_, err := m.Propose(ctx, c)
	if sheaf.ClassOf(err) == sheaf.NotFound {
		return nil // deleted meanwhile
	}
	return err
}

// Disconnected returns the regions that store committed outputs of a run and have no session.
func (m *Monitor) Disconnected(snap *state.Snapshot, r *state.Run) (names []string) {
	if r.Spread == nil {
		return nil
	}
	for _, n := range snap.Regions() {
		if !m.connected(n.ID) && (r.OutputsOn(n.Number) > 0 || snap.Origins().ReusesFrom(r, n.Number)) {
			names = append(names, n.Remote)
		}
	}
	return names
}

// Nodes describes the regions of a run for the scheduler. Each is like one large node.
func (m *Monitor) Nodes(snap *state.Snapshot, r *state.Run) (nodes []scheduler.Node) {
	if r.Spread == nil {
		return nil
	}
	for _, n := range snap.Regions() {
		node := scheduler.Node{Node: &n.Node, Joined: n.Joined, Region: true, PrepareError: r.Excludes(n),
			RejectReason: m.Blocked(n.Remote, r)}
		if !m.connected(n.ID) {
			node.RejectReason = "does not answer"
		}
		nodes = append(nodes, node)
	}
	return nodes
}

// WaitReasons lists the reasons why a run waits for regions that do not respond.
func (m *Monitor) WaitReasons(snap *state.Snapshot, r *state.Run) (waits []string) {
	if r.Spread == nil {
		return nil
	}
	waits = m.NotAccepted(snap, r)
	if names := m.Disconnected(snap, r); len(names) > 0 && (r.Status == sheaf.RunMerging || r.Status == sheaf.RunReducing) {
		waits = append(waits, "outputs are in regions that do not answer: "+strings.Join(names, ", "))
	}
	for _, n := range snap.Regions() {
		if silence, assigned := m.silence(n.Remote), snap.AssignedOn(r, n.Number); silence > silenceThreshold && assigned > 0 {
			waits = append(waits,
				fmt.Sprintf("region %s has %d partitions of it and has not answered for %s",
					n.Remote, assigned, silence.Round(time.Second)))
		}
	}
	for _, name := range Unregistered(snap, r) {
		waits = append(waits, fmt.Sprintf("region %s has not taken part in runs of this region yet: `agent job plan` says why", name))
	}
	return waits
}
