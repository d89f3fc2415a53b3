package tracker

import (
	"fmt"
	"slices"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// maxMergeReports is how many runs' reports are kept. They outlast their runs, because people ask afterwards why one was slow.
const maxMergeReports = 256

// mergeReport is a [wire.MergeReport] in words.
type mergeReport struct {
	key         mergeKey
	relayed     []string
	unreachable string
}

// mergeKey identifies the present attempt at the merge or the reduce of a run.
type mergeKey struct {
	run           sheaf.RunID
	created       uint64
	merge, reduce uint32
}

func newMergeKey(r *state.Run) mergeKey {
	return mergeKey{r.ID, r.Created, r.Merge.Fence, r.Reduce.Fence}
}

// SetMergeReport replaces the report of a run's merge or reduce.
func (t *Tracker) SetMergeReport(r *state.Run, report *wire.MergeReport) {
	snap := t.snapshot()
	name := func(id string) string {
		if n := snap.Node(sheaf.NodeID(id)); n != nil {
			return n.Name
		}
		return id
	}
	m, merger := mergeReport{key: newMergeKey(r)}, name(report.GetAttempt().GetNode())
	for _, e := range report.GetRelayed() {
		m.relayed = append(m.relayed, fmt.Sprintf("the files of node %.64s are published through node %s: %.400s",
			name(e.Node), merger, e.Error))
	}
	if e := report.GetUnreachable(); e != nil {
		m.unreachable = fmt.Sprintf("node %s collects the outputs, and cannot reach node %.64s: %.400s", merger, name(e.Node), e.Error)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.merges = slices.DeleteFunc(t.merges, func(old mergeReport) bool { return old.key.run == r.ID })
	if len(t.merges) == maxMergeReports {
		t.merges = slices.Delete(t.merges, 0, 1)
	}
	t.merges = append(t.merges, m)
}

// MergeReport describes the holders whose files the latest merge of a run has relayed, and the node that it waits for, if any.
func (t *Tracker) MergeReport(r *state.Run) (relayed []string, unreachable string) {
	key := newMergeKey(r)
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, m := range t.merges {
		if m.key == key {
			return m.relayed, m.unreachable
		}
	}
	return nil, ""
}
