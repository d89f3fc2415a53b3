package leader

import (
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// The methods in this file route the reports of clients and regions to the components.

// Started implements rpc.Observer.
func (t *Term) Started(node sheaf.NodeID, e *wire.Executions) {
	t.Tracker.Started(node, e, time.Now())
	if r := t.liveRun(sheaf.RunID(e.Run)); r != nil && e.Kind == wire.Kind_KIND_PARTITION {
		t.tails.Check(r) // so that a slow partition is noticed in time
		if r.Share != nil && t.Links != nil {
			t.Links.Started(r.Share.Home, e)
		}
	}
}

// Ended implements rpc.Observer.
func (t *Term) Ended(r *wire.Results, a *wire.Answers) {
	if r.Kind == wire.Kind_KIND_PARTITION {
		now := time.Now()
		t.Tracker.Ended(r, a, now)
		t.Health.Ended(r, a, now)
	}
	t.liveRun(sheaf.RunID(r.Run))
}

// Heartbeat implements rpc.Observer. A change of a node's capacity triggers evaluations.
func (t *Term) Heartbeat(node sheaf.NodeID, p *wire.Pulse) {
	changed, grown := t.Tracker.Heartbeat(node, p, time.Now())
	t.Copier.Heard(node)
	if p.Reached {
		t.Prober.Reached(node)
	}
	for _, x := range p.Runs {
		t.liveRun(sheaf.RunID(x.Run))
	}
	if region, ok := sheaf.RegionOfNode(node); ok && t.regionHeartbeat(region, p) {
		changed = true
	}
	if t.Liveness.ClearSuspicion(node) || changed {
		t.nodesChanged()
		return
	}
	for _, id := range grown {
		if r := t.liveRun(id); r != nil {
			t.reconcileRun(r)
		}
	}
}

// regionHeartbeat handles the parts of a heartbeat that only regions send, and reports whether they affect placement.
func (t *Term) regionHeartbeat(region string, p *wire.Pulse) (changed bool) {
	if p.Outages != nil {
		t.Regions.SetOutages(region, p.Outages)
	}
	changed = t.Regions.SetBlocked(region, p.Runs) || p.Outages != nil
	for _, x := range p.Runs {
		if x.Blocked != "" { // with every heartbeat, since a plan or a lost node may have added to its queue
			t.retractor.Check(sheaf.RunID(x.Run))
		}
		if x.Waiting > 0 {
			t.reclaimer.Wake()
		}
	}
	return changed
}

// Connected implements rpc.Observer.
func (t *Term) Connected(node sheaf.NodeID, connected bool) {
	t.Logger.Debug("node session changed", "node", node, "open", connected)
	if region, ok := sheaf.RegionOfNode(node); ok {
		t.Regions.SetConnected(region, connected)
		t.nodesChanged()
		if connected {
			t.retractor.CheckAll()
			t.retention.ResendDeletions(node)
		}
		return
	}
	if connected {
		t.Prober.Recheck(node, true)
		if t.Liveness.ClearSuspicion(node) {
			t.nodesChanged()
		}
		t.retractor.CheckAll()
		t.Copier.NodesChanged()
	} else {
		t.Copier.Disconnected(node)
		t.retention.Disconnected(node)
		t.Liveness.Disconnected(node)
	}
	t.wakeDrainer()
}

// Fetched implements rpc.Observer.
func (t *Term) Fetched(node sheaf.NodeID, f *wire.Fetched) { t.Copier.Fetched(node, f) }

// OutputsMissing implements rpc.Observer.
func (t *Term) OutputsMissing(node sheaf.NodeID, l *wire.Lacking) { t.Recovery.ReportMissing(node, l) }

// Deleted implements rpc.Observer.
func (t *Term) Deleted(node sheaf.NodeID, runs []string) { t.retention.AckDeletions(node, runs) }

// DiskPressure implements rpc.Observer.
func (t *Term) DiskPressure(node sheaf.NodeID, c *wire.Crowded) {
	t.retention.ReportDiskPressure(node, c)
	t.Copier.DiskPressure(node, c)
}

// Locality implements rpc.Observer.
func (t *Term) Locality(seal *wire.ManifestSeal, l *wire.Locality) {
	t.Evaluator.SetLocality(seal, l)
	t.liveRun(sheaf.RunID(seal.GetRun()))
}

// Pushes implements rpc.Observer.
func (t *Term) Pushes(snap *state.Snapshot, node *state.Node, r *state.Run, e *wire.Executions) (keep []string) {
	for _, id := range r.Dependents {
		if down := snap.Run(id); down != nil && e.Kind == wire.Kind_KIND_PARTITION && slices.Contains(down.Stage.Upstream, r.ID) {
			keep = append(keep, t.Evaluator.NoteExecutor(snap, down, node, e)...)
			t.liveRun(id)
		}
	}
	slices.Sort(keep)
	return slices.Compact(keep)
}

// MergeReport implements rpc.Observer.
func (t *Term) MergeReport(r *state.Run, report *wire.MergeReport) {
	t.Tracker.SetMergeReport(r, report)
	if e := report.GetUnreachable(); e != nil {
		t.Prober.Recheck(sheaf.NodeID(e.Node), false)
	}
}

// renew extends the lease of a client. A region needs none: it is never declared lost.
func (t *Term) renew(node sheaf.NodeID, from time.Time) {
	if region, ok := sheaf.RegionOfNode(node); ok {
		t.Regions.Registered(region)
		return
	}
	t.Liveness.Renew(node, from)
	t.Prober.Watch(node)
}

// liveRun returns a run after a report about it was recorded, or nil if the run has ended. A report may arrive after the components
// have forgotten the run; liveRun then has them forget it again.
func (t *Term) liveRun(id sheaf.RunID) *state.Run {
	r := t.Snapshot().Run(id)
	if r == nil || r.Status.Terminal() {
		t.forgetReports(id)
		return nil
	}
	return r
}

// forgetReports drops what the components have learned about a run from clients.
func (t *Term) forgetReports(id sheaf.RunID) {
	t.tails.Forget(id)
	t.Tracker.Forget(id)
	t.Evaluator.Forget(id)
	t.Health.Forget(id)
	t.rejections.Forget(id)
}
