package leader

import (
	"slices"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// followUp routes the effects of an applied command to the components. This server is the log's only writer while it leads, so its
// own commands are all the changes there are, and nothing has to poll the state.
//
// old is a snapshot from before the command. mayEnd holds the runs that were live before a command that may end any of them.
func (t *Term) followUp(e *fsm.Effects, reply *fsm.Reply, old *state.Snapshot, mayEnd []*state.Run) {
	snap := t.Snapshot()
	for _, before := range mayEnd {
		if r := snap.Run(before.ID); r == nil || r.Status.Terminal() {
			t.runChanged(before.ID)
		}
	}
	if e.Adjusted != "" {
		t.Hub.RunChanged(e.Adjusted)
		t.retractor.Check(e.Adjusted)
	}
	if e.Restarted != "" {
		t.Health.NodeLost(e.Restarted)
	}
	if x := e.PrepareFailed; x != nil && !t.rejections.MayBeRight(sheaf.RunID(x.Run), sheaf.NodeID(x.Node)) {
		t.Health.PrepareFailed(sheaf.RunID(x.Run), sheaf.NodeID(x.Node))
	}
	if x := e.Standing; x != nil {
		t.Triggers.JobChanged(x.Namespace, x.Name)
	}
	if x := e.Slices; x != nil {
		t.Triggers.SlicesChanged(x.GetNamespace(), x.GetName())
	}
	if e.Standing != nil || e.Slices != nil {
		t.retention.StandingChanged()
	}
	if e.Nodes || e.Level || e.Invalidated != "" {
		t.Triggers.ClusterChanged()
	}
	if e.RemovedRegion != "" {
		t.retention.Disconnected(e.RemovedRegion)
	}
	if e.DeletesAnyRun {
		for x := range snap.Tombstones() {
			t.retention.RunDeleted(x)
		}
	}
	for _, id := range e.Deleted {
		if x := snap.Tombstone(id); x != nil {
			t.retention.RunDeleted(x)
			t.runChanged(id)
		}
		if r := old.Run(id); r != nil {
			t.Triggers.RunDeleted(r)
		}
	}
	if e.Nodes {
		t.nodesChanged()
	}
	if reply.Sealed && e.RunIfSealed != "" {
		t.runChanged(e.RunIfSealed)
	}
	for _, id := range append(e.Runs, reply.Freed...) {
		t.runChanged(id)
	}
	if e.Invalidated != "" {
		t.outputsInvalidated(e.Invalidated)
	}
	for _, id := range reply.Invalidated {
		t.outputsInvalidated(id)
	}
	for _, p := range e.Placements {
		if r := snap.Run(sheaf.RunID(p.Run)); r != nil {
			if p.Backup {
				t.tails.RecountBackups(r)
			}
			t.deadlines.observe(r)
		}
	}
	if len(e.Placements) > 0 {
		t.balancer.Wake()
	}
	if e.Kills || len(reply.Invalidated) > 0 {
		t.Hub.CheckKills()
	}
	if len(snap.Quotas()) > 0 {
		t.Evaluator.Limiter.Wake()
		t.Evaluator.Preemptor.Wake()
	}
	if t.Links != nil {
		t.Links.StateChanged()
	}
	if e.Drains || t.Drainer.Active() {
		t.Drainer.Wake()
	}
}

// runChanged triggers the work that the current state of a run requires.
func (t *Term) runChanged(id sheaf.RunID) {
	t.Copier.RunChanged(id)
	if r := t.Snapshot().Run(id); r != nil {
		t.reconcileRun(r)
		return
	}
	t.Broker.Forget(id)
	t.forgetReports(id)
	t.Hub.CheckKills()
	t.retention.Wake()
}

// nodesChanged reconciles every live run, since other runs may be placeable now.
func (t *Term) nodesChanged() {
	for r := range t.Snapshot().LiveRuns() {
		t.reconcileRun(r)
	}
	t.Recovery.Wake()
	t.Copier.NodesChanged()
	t.raiser.Wake()
	if t.Links != nil {
		t.Links.NodesChanged()
	}
}

// reconcileRun passes a run to the components that have to act on its state.
func (t *Term) reconcileRun(r *state.Run) {
	if r.Spread != nil && r.Job.Split != nil {
		t.Lister.Wake()
	}
	t.Conflicts.RunChanged(r)
	t.retention.RunChanged(r)
	for _, other := range t.Snapshot().SharingLimit(r) {
		t.Evaluator.Enqueue(other, other.Need(t.Clock.NowMs()))
	}
	if r.Status.Terminal() {
		t.Triggers.RunEnded(r)
		t.Broker.Forget(r.ID)
		t.forgetReports(r.ID)
		t.Hub.RunEnded(r.ID)
		return
	}
	t.Regions.RunChanged(r)
	if t.tails.RecountBackups(r) || r.Stopping() {
		t.Hub.CheckKills()
	}
	if r.Status == sheaf.RunMerging || r.Status == sheaf.RunReducing {
		t.Recovery.Wake()
	}
	if r.Reuse.Pending {
		t.adopter.Wake()
	}
	t.deadlines.observe(r)
	need := r.Need(t.Clock.NowMs())
	t.Evaluator.Enqueue(r, need)
	if need.Ready == 0 && r.InFlight() > 0 && r.Counts().Waiting == 0 {
		t.tails.Check(r)
	}
}

// outputsInvalidated reconciles a run that may have lost committed outputs, and the runs that reuse its outputs.
func (t *Term) outputsInvalidated(id sheaf.RunID) {
	t.Recovery.Wake()
	snap := t.Snapshot()
	r := snap.Run(id)
	if r == nil {
		return
	}
	t.Conflicts.Reset(r)
	if !r.Job.Reuse {
		return
	}
	t.Hub.CheckKills()
	for consumer := range snap.LiveRuns() {
		if slices.Contains(consumer.Reuse.Producers, id) {
			t.Conflicts.Reset(consumer)
			t.runChanged(consumer.ID)
		}
	}
}

// placed hands a plan's executions to their node.
func (t *Term) placed(node sheaf.NodeID, e *wire.Executions) {
	if sheaf.IsRegionNode(node) && e.Kind == wire.Kind_KIND_SPLIT {
		t.Lister.Wake()
		return
	}
	t.Hub.Placed(node, e)
	snap := t.Snapshot()
	r := snap.Run(sheaf.RunID(e.Run))
	if r == nil {
		return
	}
	if n := snap.Node(node); n != nil {
		t.Evaluator.AddLoad(n, r.Job, e)
	}
	t.retractor.Placed(r)
}

// nodeLost drops what the components know about a node that was declared lost.
func (t *Term) nodeLost(node sheaf.NodeID) {
	t.Hub.Lost(node)
	t.Tracker.NodeLost(node)
	t.Health.NodeLost(node)
}
