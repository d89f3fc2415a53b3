package placement

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sheaf-run/agent/server/leader/demand"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

const (
	// reportTTL is how long a launcher counts as running after its last report: three of its heartbeats.
	reportTTL = 90 * time.Second
	// maxExcluded is how many excluded runs a pool's status lists. `job explain` has the reason for any run.
	maxExcluded = 50
)

// poolCache holds the demand of the pools, and the reports of their launchers. Like the loads, the demand is recomputed unless that
// would take more than a tenth of the time.
type poolCache struct {
	mu      sync.Mutex
	snap    *state.Snapshot
	demand  map[string]*demand.Pool
	expires time.Time
	reports map[string]launcherReport
}

type launcherReport struct {
	sheaf.LauncherReport
	received time.Time
}

// ReportLauncher records the report of a pool's launcher.
func (e *Evaluator) ReportLauncher(pool string, report sheaf.LauncherReport) {
	c := &e.pools
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.reports == nil {
		c.reports = map[string]launcherReport{}
	}
	c.reports[pool] = launcherReport{report, time.Now()}
	maps.DeleteFunc(c.reports, func(_ string, r launcherReport) bool { return r.Stopped || time.Since(r.received) > reportTTL })
}

// demand returns the demand of the pools, and the snapshot that it follows from. That has the same pools as snap.
func (e *Evaluator) demand(snap *state.Snapshot) (*state.Snapshot, map[string]*demand.Pool) {
	c, pools := &e.pools, slices.Collect(snap.Pools())
	if len(pools) == 0 {
		return snap, nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if start := time.Now(); !start.Before(c.expires) || !slices.Equal(pools, slices.Collect(c.snap.Pools())) {
		cluster := e.describeCluster(snap)
		for pool, r := range c.reports {
			if time.Since(r.received) < reportTTL {
				cluster.Reports[pool] = r.LauncherReport
			}
		}
		c.snap, c.demand = snap, demand.Compute(cluster)
		c.expires = time.Now().Add(loadTTLFactor * time.Since(start))
	}
	return c.snap, c.demand
}

func (e *Evaluator) describeCluster(snap *state.Snapshot) demand.Cluster {
	c := demand.Cluster{Nodes: map[sheaf.NodeID]*sheaf.Node{}, HasHolder: len(e.Holders(snap)) > 0, LogLevel: snap.Level(),
		Quotas: snap.Quotas(), Reports: map[string]sheaf.LauncherReport{}, Retired: map[sheaf.NodeID]bool{}}
	for p := range snap.Pools() {
		pool := p.Pool
		if e.Federation != "" {
			pool.Node.Attributes = sheaf.InFederation(pool.Node.Attributes, e.Federation)
		}
		c.Pools = append(c.Pools, pool)
	}
	for n := range snap.Nodes() {
		c.Nodes[n.ID] = &n.Node
		if n.Retired && n.Status == sheaf.NodeReady {
			c.Retired[n.ID] = true
		}
	}
	for r := range snap.LiveRuns() {
		if r.Status != sheaf.RunMerging && (r.Status == sheaf.RunReducing || !r.Stopping()) {
			c.Work = append(c.Work, e.describeWork(snap, r, e.Clock.NowMs()))
		}
	}
	return c
}

func (e *Evaluator) describeWork(snap *state.Snapshot, r *state.Run, nowMs int64) demand.Work {
	need := r.Need(nowMs)
	w := demand.Work{Run: r.ID, Job: r.LocalJob(), Pin: pinnedNode(snap, r), Assigned: map[sheaf.NodeID]int{}, Ready: need.Ready,
		Limit: r.MaxInFlight, Digest: r.CurrentDigest()}
	if p := r.Job.Parallelism; p != nil && p.Shared { // it must not take the only node from the stage that it waits for
		w.Ready = min(w.Ready, headroom(snap, r, nowMs))
	}
	soloReady, soloRunning := soloPartitions(snap, r, nowMs)
	w.Solo = len(soloReady) + len(soloRunning)
	single := func(kind scheduler.Kind, x state.Exec, ready bool) {
		w.Kind = kind
		if ready {
			w.Ready = 1
		} else if x.Active {
			w.Assigned[nodeID(snap, x.Node)] = 1
		}
	}
	switch {
	case r.Status == sheaf.RunReducing:
		w.Job = r.Job.Reducing()
		single(scheduler.Reduce, r.Reduce.Exec, need.Reduce)
	case r.Partitions == nil:
		single(scheduler.Split, r.Split, need.Split)
	default:
		for _, c := range r.NodeCounts() {
			if c.Assigned > 0 {
				w.Assigned[nodeID(snap, c.Node)] += int(c.Assigned)
			}
		}
	}
	switch {
	case r.Paused():
		w.Blocked = "it is held"
	case len(r.WaitsFor) > 0:
		w.Blocked = "it waits for other runs"
	case need.Reduce && e.Regions.UnavailableOutputs(snap, r) > 0:
		w.Blocked = "its reduce waits for outputs on nodes that are down"
	case w.Ready == 0 && len(w.Assigned) == 0 && need.NextMs > 0:
		w.Blocked = "it waits for the delay before a retry"
	}
	w.Nodes = func() []scheduler.Node { return e.describeNodes(snap, w.Job, r, nowMs) }
	w.PrepareError = func(pool string) string {
		if m := r.PoolPrepareMark(pool); m.Pool != "" && int(m.PoolAttempts) >= r.Job.Retry.Attempts {
			return fmt.Sprintf("preparing it in the pool failed %d times: %s", m.PoolAttempts, m.Error)
		}
		return ""
	}
	return w
}

// Pools returns the pools with their demand, by name. Their excluded runs are those of the namespaces that visible accepts.
func (e *Evaluator) Pools(visible func(namespace string) bool) []sheaf.PoolStatus {
	snap, demands := e.demand(e.Snapshot())
	list := []sheaf.PoolStatus{}
	for p := range snap.Pools() {
		status := e.poolStatus(snap, p, demands[p.Name])
		status.Shapes = slices.DeleteFunc(status.Shapes, func(s sheaf.ShapeDemand) bool { return !visible(s.Shape.Namespace) })
		for _, id := range slices.Sorted(maps.Keys(demands[p.Name].Excluded)) {
			if ns := snap.Run(id).Job.Namespace; len(status.Excluded) < maxExcluded && slices.Contains(p.Namespaces, ns) && visible(ns) {
				status.Excluded = append(status.Excluded, sheaf.ExcludedRun{Run: id, Namespace: ns, Reason: demands[p.Name].Excluded[id]})
			}
		}
		list = append(list, status)
	}
	return list
}

func (e *Evaluator) poolStatus(snap *state.Snapshot, p *state.Pool, d *demand.Pool) sheaf.PoolStatus {
	s := sheaf.PoolStatus{Pool: p.Pool, Version: p.Modified, Group: launchGroup(snap.Cluster().ID, p.Name), Needed: d.Needed,
		Desired: min(d.Needed, p.Max), Nodes: []sheaf.PoolMember{}, Shapes: d.Shapes(), Revision: p.Fingerprint()}
	for n := range snap.Nodes() {
		if n.Transient != nil && n.Transient.Pool == p.Name && n.Status == sheaf.NodeReady && n.Joined {
			s.Nodes = append(s.Nodes, sheaf.PoolMember{Name: n.Name, Launch: n.Attributes[sheaf.LaunchAttribute],
				Mismatch: d.Mismatch[n.ID], IsBusy: d.Busy[n.ID]})
		}
	}
	e.pools.mu.Lock()
	if r, ok := e.pools.reports[p.Name]; ok && time.Since(r.received) < reportTTL {
		s.Report = &r.LauncherReport
	}
	e.pools.mu.Unlock()
	s.Summary = summarizePool(s)
	if len(e.Holders(snap)) == 0 {
		s.Summary = demand.NoHolder + ": start one, or check `agent node list`"
	}
	return s
}

var notInGroup = lazy.Regexp(`[^a-z0-9]+`)

// launchGroup returns a name for the launches of a pool that other pools and clusters do not have.
func launchGroup(cluster, pool string) string {
	sum := sha256.Sum256([]byte(cluster + "/" + pool))
	return fmt.Sprintf("sheaf-%.24s-%x", notInGroup.ReplaceAllString(strings.ToLower(pool), "-"), sum[:4])
}

// summarizePool says what is being started, or why nothing is.
func summarizePool(s sheaf.PoolStatus) string {
	has, r := fmt.Sprintf("%d of %d desired nodes are ready", len(s.Nodes), s.Desired), s.Report
	mismatch := slices.IndexFunc(s.Nodes, func(n sheaf.PoolMember) bool { return n.Mismatch != "" })
	switch {
	case r != nil && r.Paused:
		return fmt.Sprintf("the launcher is paused after %d failed launches, until the pool is applied again: %s", r.Failures, r.Message)
	case mismatch >= 0:
		return fmt.Sprintf("node %s differs from the template: %s", s.Nodes[mismatch].Name, s.Nodes[mismatch].Mismatch)
	case s.Max == 0:
		return "its max is 0"
	case s.Desired == 0:
		return "no work needs its nodes"
	case len(s.Nodes) >= s.Desired && s.Needed > s.Max:
		return fmt.Sprintf("it has reached its max of %d nodes; the work could use %d", s.Max, s.Needed)
	case len(s.Nodes) >= s.Desired && (r == nil || !s.HasPods() || r.Queued == 0): // pods of another shape may wait
		return has
	case r == nil && s.Launcher == nil:
		return has + "; it has no launcher: start nodes with `agent pool join`"
	case r == nil:
		return fmt.Sprintf("%s; no launcher is running: start `agent pool run %s`", has, s.Name)
	case r.Failures > 0:
		return fmt.Sprintf("%s; the launcher retries after a failed launch: %s", has, r.Message)
	}
	return strings.TrimSuffix(fmt.Sprintf("%s, %d are starting and %d are queued: %s", has, r.Starting, r.Queued, r.Message), ": ")
}

// poolWaits explains what the pools do for a run's waiting work, and reports whether one supplies nodes for it.
func (e *Evaluator) poolWaits(snap *state.Snapshot, r *state.Run) (waits []string, supplies bool) {
	if r.Paused() || len(r.WaitsFor) > 0 { // Explain says so already
		return nil, false
	}
	snap, demands := e.demand(snap)
	for p := range snap.Pools() {
		switch d := demands[p.Name]; {
		case d.Counted[r.ID]:
			return []string{fmt.Sprintf("it counts for pool %s: %s", p.Name, e.poolStatus(snap, p, d).Summary)}, true
		case d.Excluded[r.ID] != "" && len(waits) < maxListed:
			waits = append(waits, fmt.Sprintf("pool %s starts no nodes for it: %s", p.Name, d.Excluded[r.ID]))
		}
	}
	return waits, false
}

// withPools returns the explanation x of a request that no node can take, with each pool whose template can as a feasible node.
func withPools(snap *state.Snapshot, req scheduler.Request, x scheduler.Explanation) scheduler.Explanation {
	req.Nodes = nil
	for p := range snap.Pools() {
		if p.Max > 0 {
			req.Nodes = append(req.Nodes, demand.Template(p.Pool, snap.Level()))
		}
	}
	pools := scheduler.Schedule(req).Explanation
	for _, reason := range pools.Reasons {
		if req.Kind != scheduler.Merge {
			reason.Text = "as the template of a pool: " + reason.Text
			x.Reasons = append(x.Reasons, reason)
		}
	}
	x.Nodes, x.Feasible = x.Nodes+pools.Nodes, pools.Feasible
	return x
}
