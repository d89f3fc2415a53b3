package placement

import (
	"cmp"
	"slices"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// maxLocalReady replaces maxReady for a run with preferences. Its pending partitions are scattered, and slow to list.
const maxLocalReady = 1024

// SetLocality keeps the preferences of a split that is about to be sealed. The next leader places the run without them.
func (e *Evaluator) SetLocality(seal *wire.ManifestSeal, l *wire.Locality) {
	snap := e.Snapshot()
	r := snap.Run(sheaf.RunID(seal.GetRun()))
	if r == nil || !r.Split.Active || r.Split.Attempt != seal.GetSplitAttempt() || string(nodeID(snap, r.Split.Node)) != seal.GetNode() {
		return
	}
	column := l.GetPartitions()
	if r.Spread != nil || r.Share != nil || len(column) == 0 || int(slices.Max(column)) > len(l.GetNodes()) {
		e.localities.Delete(r.ID)
		return
	}
	locality := &scheduler.Locality{Column: column}
	for _, node := range l.GetNodes() {
		locality.Nodes = append(locality.Nodes, sheaf.NodeID(node))
	}
	e.localities.Store(r.ID, locality)
}

// Forget drops the preferences of a run.
func (e *Evaluator) Forget(run sheaf.RunID) {
	e.localities.Delete(run)
	e.executors.Delete(run)
}

// locality returns the preferences of a run, or nil. Only the one evaluation of the run that the broker allows may use them.
func (e *Evaluator) locality(r *state.Run) *scheduler.Locality {
	stored, _ := e.localities.Load(r.ID)
	if l, ok := stored.(*scheduler.Locality); ok && r.Partitions != nil && len(l.Column) <= r.Partitions.Len() {
		return l
	}
	return nil
}

// listReady sets the partitions of a request: at most limit of the run's pending ones.
func listReady(snap *state.Snapshot, r *state.Run, req *scheduler.Request, l *scheduler.Locality, pending, limit int, nowMs int64) {
	req.Ready = largestUnplaced(r, limit)
	if l != nil {
		req.Local = &scheduler.LocalRequest{
			Locality: l, Pending: pending, IsFresh: r.Partitions.IsFresh,
			OnlyListed: req.Ready != nil || limit < pending || parallelism(snap, r) > 0, // a run with a limit keeps its order
		}
	}
	switch {
	case req.Ready != nil:
	case req.Local == nil:
		req.Ready = r.Ready(nowMs, 0, min(limit, maxReady))
	case req.Local.OnlyListed:
		req.Ready = r.Ready(nowMs, 0, min(limit, maxLocalReady))
	default: // partitions may have failed far from the front
		req.Ready = r.Ready(nowMs, 0, maxLocalReady).Union(readyAfterFailure(r, nowMs))
	}
	req.Retries = retries(snap, r, req.Ready)
}

// listDownstream is listReady for a downstream run. Each partition prefers the node that has the first member of its first input.
func (e *Evaluator) listDownstream(snap *state.Snapshot, r *state.Run, req *scheduler.Request, pending, limit int, nowMs int64) {
	req.Ready = r.Ready(nowMs, 0, min(limit, maxLocalReady))
	req.Retries = retries(snap, r, req.Ready)
	l, values, upstream := &scheduler.Locality{Listed: map[int]uint32{}}, map[uint32]uint32{}, snap.Upstream(r.Stage.Upstream, r.Links)
	for _, x := range req.Ready {
		for p := x.First; p <= x.Last && upstream != nil; p++ {
			members := upstream.Members(0, p)
			if len(members) == 0 {
				continue
			}
			m, ok := upstream.Origin(0, members[0])
			if !ok {
				continue
			}
			node := cmp.Or(e.executor(r.ID, int(members[0])), m.Row.Node)
			if values[node] == 0 {
				l.Nodes = append(l.Nodes, nodeID(snap, node))
				values[node] = uint32(len(l.Nodes))
			}
			l.Listed[p] = values[node]
		}
	}
	req.Local = &scheduler.LocalRequest{Locality: l, Pending: pending, IsFresh: r.Partitions.IsFresh, OnlyListed: true, Overtakes: true}
}

// readyAfterFailure returns the partitions of a run's failure groups that may be placed again.
func readyAfterFailure(r *state.Run, nowMs int64) (ready sheaf.Ranges) {
	if r.Errors == nil {
		return nil
	}
	checked := 0
	for _, g := range r.Errors.Groups {
		var found sheaf.Ranges
		for _, x := range g.Group.Partitions {
			for p := x.First; p <= min(x.Last, r.Partitions.Len()-1) && checked < maxRetries; p++ {
				checked++
				if row := r.Partitions.Row(p); row.State == sheaf.PartitionPending && row.NotBeforeMs() <= nowMs {
					found = found.Add(p)
				}
			}
		}
		ready = ready.Union(found)
	}
	return ready
}
