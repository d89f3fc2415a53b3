package leader

import (
	"context"
	"sort"
	"sync"
	"time"

	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/server/dispatch"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// outages holds the outputs that other regions store on nodes that are down. They are not in the log, since the nodes may
// come back. Each session of a region reports them again.
type outages struct {
	mu   sync.Mutex
	runs map[sheaf.RunID][]Outage // neither the map nor its slices change once they are stored
}

// Outage is the outputs of a run on one node of another region that is down.
type Outage struct {
	Region, Node string
	Outputs      *wire.Executions
	since        time.Time // when this term learned of it
}

// replace stores the latest report of a region.
func (o *outages) replace(region string, report *wire.Outages, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	runs, since := map[sheaf.RunID][]Outage{}, map[string]time.Time{}
	for id, list := range o.runs {
		for _, x := range list {
			if x.Region == region {
				since[x.Node] = x.since
			} else {
				runs[id] = append(runs[id], x)
			}
		}
	}
	for _, x := range report.List {
		if e := x.Outputs; e == nil || len(e.First) != len(e.Count) || len(e.First) != len(e.Attempt) {
			continue
		}
		if since[x.Node].IsZero() {
			since[x.Node] = now
		}
		id := sheaf.RunID(x.Outputs.Run)
		runs[id] = append(runs[id], Outage{Region: region, Node: x.Node, Outputs: x.Outputs, since: since[x.Node]})
	}
	o.runs = runs
}

// forRun returns the reported outages of a run.
func (o *outages) forRun(run sheaf.RunID) []Outage {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.runs[run]
}

// Outages returns the committed outputs of a run that other regions store on nodes that are down.
func (t *Term) Outages(snap *state.Snapshot, r *state.Run) []Outage {
	if r.Spread == nil {
		return nil
	}
	var list []Outage
	for _, x := range t.outages.forRun(r.ID) {
		if n := snap.Node(sheaf.RegionNode(x.Region)); n != nil {
			if x.Outputs = dispatch.CommittedOn(r, n, x.Outputs); len(x.Outputs.First) > 0 {
				list = append(list, x)
			}
		}
	}
	return list
}

// OutageOf returns the outage that includes the committed output of a partition.
func (t *Term) OutageOf(snap *state.Snapshot, r *state.Run, partition int) (Outage, bool) {
	if r.Spread == nil || r.Partitions == nil || partition >= r.Partitions.Len() {
		return Outage{}, false
	}
	row := r.Partitions.Row(partition)
	for _, x := range t.outages.forRun(r.ID) {
		k := sort.Search(len(x.Outputs.First), func(k int) bool { return int(x.Outputs.First[k]) > partition }) - 1
		n := snap.Node(sheaf.RegionNode(x.Region))
		if k >= 0 && partition < int(x.Outputs.First[k]+x.Outputs.Count[k]) &&
			n != nil && row.State == sheaf.PartitionSucceeded && row.Node == n.Number && row.Attempt == x.Outputs.Attempt[k] {
			return x, true
		}
	}
	return Outage{}, false
}

// Unreached is like [state.Snapshot.Unreached], including the outages of other regions.
func (t *Term) Unreached(snap *state.Snapshot, r *state.Run) int {
	count := snap.Unreached(r)
	for _, x := range t.Outages(snap, r) {
		for k, first := range x.Outputs.First {
			for i := range x.Outputs.Count[k] {
				if !r.Lost.Contains(int(first + i)) {
					count++
				}
			}
		}
	}
	return count
}

// remakeRemote invalidates the outputs of a run whose nodes in other regions have been down for at least grace. It returns
// the time until that holds for further ones.
func (t *Term) remakeRemote(ctx context.Context, snap *state.Snapshot, r *state.Run, grace time.Duration) (next time.Duration, err error) {
	for _, x := range t.Outages(snap, r) {
		if left := grace - time.Since(x.since); left > 0 {
			next = scheduler.Sooner(next, left)
			continue
		}
		why := "node " + x.Node + " of region " + x.Region + " is gone"
		if err := t.lacks(ctx, lack{sheaf.RegionNode(x.Region), &wire.Lacking{Outputs: x.Outputs, Reason: why}}); err != nil {
			return 0, err
		}
	}
	return next, nil
}
