package retention

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// maxPressured limits how many nodes wait for free space on their disks. A node beyond the limit reports again.
const maxPressured = 1024

// ReportDiskPressure records that a node's disk is too full, and how much of it each run uses.
func (r *Reaper) ReportDiskPressure(node sheaf.NodeID, report *wire.Crowded) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.pressured) < maxPressured {
		r.pressured[node] = report
	}
	r.Wake()
}

// relieveDiskPressure deletes runs of nodes whose disks are too full, as many as necessary. The node reports how much it
// stores of each run; the log decides whether it stores anything of it at all.
func (r *Reaper) relieveDiskPressure(ctx context.Context) error {
	r.mu.Lock()
	reports := r.pressured
	r.pressured = map[sheaf.NodeID]*wire.Crowded{}
	r.mu.Unlock()
	snap := r.Snapshot()
	for node, report := range reports {
		n := snap.Node(node)
		if n == nil {
			continue
		}
		// Runs that are already deleted free their space anyway. The node had not heard of the deletion, or lost the message.
		for _, usage := range report.Runs {
			if id := sheaf.RunID(usage.Run); snap.Run(id) == nil {
				subtract(report, usage)
				r.hub.DeleteOutputs(node, state.Tombstone{Run: id})
			}
		}
		if report.Bytes == 0 && report.Files == 0 {
			continue
		}
		runs := r.history.takeToFree(r.Clock.NowMs(), report, batchSize, r.describeStored(snap, n, report))
		if len(runs) == 0 {
			r.Logger.Error("a node's disk is too full, and no finished run can be deleted there",
				"node", n.Name, "bytes", report.Bytes, "files", report.Files)
		} else if err := r.deleteRuns(ctx, runs, "the disk of node "+n.Name+" is too full"); err != nil {
			return err
		}
	}
	return nil
}

// storedRun describes a run that a full node reports. The zero value is a deleted run.
type storedRun struct {
	namespace string
	isOnNode  bool // the log places something of it there
	isNeeded  bool // by standing jobs
	isInUse   bool // it is needed, and another run reads or reuses it
}

// describeStored returns the descriptions of the runs in a node's report.
func (r *Reaper) describeStored(snap *state.Snapshot, n *state.Node, report *wire.Crowded) func(sheaf.RunID) storedRun {
	isNeeded, runs := r.needed(snap), map[sheaf.RunID]storedRun{}
	for _, usage := range report.Runs {
		if run := snap.Run(sheaf.RunID(usage.Run)); run != nil {
			stored := storedRun{namespace: cmp.Or(run.Job.Namespace, sheaf.DefaultNamespace), isOnNode: storedOn(run, n)}
			if isNeeded(run) {
				_, inUse := snap.Deletable([]sheaf.RunID{run.ID})
				stored.isNeeded, stored.isInUse = true, len(inUse) > 0
			}
			runs[run.ID] = stored
		}
	}
	return func(id sheaf.RunID) storedRun { return runs[id] }
}

// subtract lowers the space that a node needs by the usage of a run.
func subtract(need *wire.Crowded, usage *wire.Kept) {
	need.Bytes -= min(need.Bytes, usage.Bytes)
	need.Files -= min(need.Files, usage.Files)
}

// storedOn reports whether a node stores outputs of a run, or logs of its failures.
func storedOn(r *state.Run, n *state.Node) bool {
	if r == nil {
		return false
	}
	if r.OutputsOn(n.Number) > 0 {
		return true
	}
	if r.Partitions != nil {
		for range r.Partitions.RowsOn(sheaf.PartitionFailed, n.Number) {
			return true
		}
	}
	return false
}

// takeToFree takes finished runs that are stored on a node, until they free the space that it needs or there are limit of them, and
// subtracts their usage from need. Each is the oldest of the namespace that stores the most there, unfinished runs included. It stops if
// that namespace has no such run, or only ones younger than MinAge, so that others do not lose theirs instead. Within a namespace, the runs
// that standing jobs need come last.
func (h *history) takeToFree(nowMs int64, need *wire.Crowded, limit int, lookup func(sheaf.RunID) storedRun) (runs []sheaf.RunID) {
	usages, totals := make(map[sheaf.RunID]*wire.Kept, len(need.Runs)), map[string]*wire.Crowded{}
	for _, usage := range need.Runs {
		usages[sheaf.RunID(usage.Run)] = usage
		namespace := lookup(sheaf.RunID(usage.Run)).namespace
		if namespace == "" {
			continue
		}
		total := totals[namespace]
		totals[namespace] = &wire.Crowded{Bytes: total.GetBytes() + usage.Bytes, Files: total.GetFiles() + usage.Files}
	}
	size := func(namespace string) uint64 {
		if need.Bytes == 0 {
			return totals[namespace].Files
		}
		return totals[namespace].Bytes
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	candidates, needed := map[string][]finishedRun{}, map[string][]finishedRun{} // oldest first
	for _, f := range h.withPinned() {
		switch run := lookup(f.id); {
		case usages[f.id] == nil || !run.isOnNode || run.isInUse:
		case run.isNeeded:
			needed[run.namespace] = append(needed[run.namespace], f)
		case !h.stale(f):
			candidates[run.namespace] = append(candidates[run.namespace], f)
		}
	}
	for namespace, runs := range needed {
		candidates[namespace] = append(candidates[namespace], runs...)
	}
	oldest := func(namespace string) int64 {
		if len(candidates[namespace]) == 0 {
			return math.MaxInt64
		}
		return candidates[namespace][0].endedMs
	}
	namespaces := slices.Sorted(maps.Keys(totals))
	for (need.Bytes > 0 || need.Files > 0) && len(runs) < limit && len(namespaces) > 0 {
		namespace := slices.MaxFunc(namespaces, func(a, b string) int {
			return cmp.Or(cmp.Compare(size(a), size(b)), cmp.Compare(oldest(b), oldest(a)))
		})
		if len(candidates[namespace]) == 0 {
			break
		}
		f := candidates[namespace][0]
		candidates[namespace] = candidates[namespace][1:]
		usage := usages[f.id]
		if min(need.Bytes, usage.Bytes) == 0 && min(need.Files, usage.Files) == 0 {
			continue
		}
		if h.gap.Age(nowMs, f.endedMs) < h.MinAge {
			break
		}
		delete(h.endedMs, f.id)
		delete(h.pinned, f.id)
		runs = append(runs, f.id)
		subtract(need, usage)
		subtract(totals[namespace], usage)
	}
	return runs
}
