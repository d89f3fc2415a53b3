package placement

import (
	"cmp"
	"maps"
	"slices"

	"github.com/sheaf-run/agent/server/match"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// DryRun explains whether the nodes could take a job that has no run yet. Of a job over several regions, it considers only what the
// home does after the partitions.
func (e *Evaluator) DryRun(job *sheaf.Job) scheduler.Explanation {
	snap := e.Snapshot()
	explain := func(req scheduler.Request) scheduler.Explanation {
		req.Nodes = e.describeNodes(snap, req.Job, nil, e.Clock.NowMs())
		x := scheduler.Schedule(req).Explanation
		if !x.Placeable() {
			return withPools(snap, req, x)
		}
		return x
	}
	kind := scheduler.Partitions
	switch {
	case job.Multiregion != nil:
		kind = scheduler.Merge
	case job.Splits():
		kind = scheduler.Split
	}
	first := explain(scheduler.Request{Job: job, Kind: kind, Ready: sheaf.Ranges{{First: 0, Last: 0}}})
	if job.Reduce != nil && first.Placeable() {
		if reduce := explain(scheduler.Request{Job: job.Reducing(), Kind: scheduler.Reduce}); !reduce.Placeable() {
			for i := range reduce.Reasons {
				reduce.Reasons[i].Text = "for the reduce: " + reduce.Reasons[i].Text
			}
			return reduce
		}
	}
	if job.Publish == nil {
		return first
	}
	// A job that can never be published is no better than one that can never run.
	if merge := explain(scheduler.Request{Job: job, Kind: scheduler.Merge, Publish: job.Publish.To}); !merge.Placeable() {
		first.Feasible = 0
		for _, reason := range merge.Reasons {
			if reason.Code == scheduler.NoDestination {
				first.Reasons = append(first.Reasons, reason)
			}
		}
	}
	return first
}

// FindReader returns a node that can read all inputs of a job. If the nodes that are up may not read them, the
// configuration denies the job its inputs. For a directory that is not shared, it prefers a node that can also run the job.
func (e *Evaluator) FindReader(job *sheaf.Job) (sheaf.NodeID, error) {
	local := *job
	local.Multiregion = nil
	rejected := map[sheaf.NodeID]string{}
	for _, reason := range e.DryRun(&local).Reasons {
		if reason.Code == scheduler.NoSource || reason.Code == scheduler.Down || reason.Code == scheduler.Outdated {
			for _, id := range reason.Nodes {
				rejected[id] = reason.Text
			}
		}
	}
	needs, inputs := match.ForJob(&local), match.Inputs(&local)
	var denied, unreachable string
	var fallback sheaf.NodeID
	for n := range e.Snapshot().Nodes() {
		if n.Status != sheaf.NodeReady || n.Transient != nil {
			continue
		}
		if reason, ok := rejected[n.ID]; ok {
			denied = reason
			continue
		}
		if problem := e.Prober.Status(&n.Node).Problem; problem != "" {
			unreachable = "node " + n.Name + ": " + problem
			continue
		}
		seesOtherFiles := slices.ContainsFunc(inputs, func(in match.Input) bool {
			_, isOffered := in.Source(&n.Node)
			return !isOffered || in.IsUnshared(&n.Node)
		})
		if code, _ := needs.Check(&n.Node, e.Snapshot().Level()); code == "" || !seesOtherFiles {
			return n.ID, nil
		}
		fallback = cmp.Or(fallback, n.ID)
	}
	if fallback != "" {
		return fallback, nil
	}
	if unreachable != "" {
		return "", sheaf.Unavailable.New("no node can read the inputs: " + unreachable)
	}
	if denied == "" {
		return "", sheaf.Unavailable.New("no node can read the inputs: no node is up").WithHint("`agent node list` lists the nodes")
	}
	return "", sheaf.Denied.New("no node can read the inputs: " + denied).WithField("input.source").
		WithHint("list the directory as a file_root in the client block of a node's configuration")
}

// Preparers returns the nodes and regions that could take the current task of a run, if they were idle and had not failed to prepare it.
func (e *Evaluator) Preparers(snap *state.Snapshot, r *state.Run) []sheaf.NodeID {
	req := scheduler.Request{Job: r.LocalJob(), Pin: pinnedNode(snap, r)}
	if r.Status == sheaf.RunReducing {
		req.Job, req.Kind = r.Job.Reducing(), scheduler.Reduce
	}
	needsHome := r.Spread != nil && slices.ContainsFunc(r.Spread.Parts, func(p state.Part) bool { return p.Region == r.Spread.Home })
	for _, n := range e.describeNodes(snap, req.Job, r, e.Clock.NowMs()) {
		row := snap.Node(n.ID)
		if row == nil || r.Excludes(row) != "" || n.Region && needsHome || r.Nodes != nil && !slices.Contains(r.Nodes, row.Number) {
			continue
		}
		n.Joined, n.Suspected, n.RejectReason, n.PrepareError = true, false, "", "" // these pass
		req.Nodes = append(req.Nodes, n)
	}
	slots, _ := scheduler.Feasible(req)
	return slices.Collect(maps.Keys(slots))
}

// transientCodes are the reasons against a node that may soon no longer apply.
var transientCodes = []scheduler.Code{
	scheduler.Down, scheduler.Ineligible, scheduler.Joining, scheduler.Outdated, scheduler.Unhealthy, scheduler.Rejecting,
	scheduler.Prepare, scheduler.Full, scheduler.Pinned, scheduler.Unreachable,
}

// Infeasible returns why no node of this region can run the pending partitions of a share, or "" if one can or soon may.
func (e *Evaluator) Infeasible(run sheaf.RunID) string {
	snap := e.Snapshot()
	r := snap.Run(run)
	if r == nil {
		return ""
	}
	nowMs := e.Clock.NowMs()
	need := r.Need(nowMs)
	req, _, ok := e.request(snap, r, need, nowMs, sheaf.MaxPartitions, nil)
	if !ok || need.Ready == 0 {
		return ""
	}
	x := scheduler.Schedule(req).Explanation
	switch {
	case x.Nodes == 0:
		return "it has no clients"
	case x.Placeable() || isTransient(x):
		return ""
	}
	return x.Text()
}

// Blocked returns why no node of this region can take partitions of a share at present. It returns "" if one can, or if none ever will.
func (e *Evaluator) Blocked(run sheaf.RunID) string {
	snap := e.Snapshot()
	r := snap.Run(run)
	if r == nil {
		return ""
	}
	if err := snap.Quota(r.Job.Namespace).CheckJob(r.Job, true); err != nil { // it was lowered after the share was accepted
		return err.Error()
	}
	req := scheduler.Request{Job: r.Job, Pin: pinnedNode(snap, r), Nodes: e.describeNodes(snap, r.Job, r, e.Clock.NowMs())}
	if x := scheduler.Schedule(req).Explanation; !x.Placeable() && isTransient(x) {
		return x.Text()
	}
	return ""
}

func isTransient(x scheduler.Explanation) bool {
	return slices.ContainsFunc(x.Reasons, func(r scheduler.Reason) bool { return slices.Contains(transientCodes, r.Code) })
}
