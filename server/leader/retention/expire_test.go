package retention

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// shedHub records the evictions.
type shedHub struct{ sheds []string }

func (*shedHub) DeleteOutputs(sheaf.NodeID, state.Tombstone) bool { return true }

func (h *shedHub) Shed(node sheaf.NodeID, m *wire.Shed) {
	hasOutputs := m.Whole || len(m.Outputs.First) > 0
	h.sheds = append(h.sheds, fmt.Sprintf("%s: merge %d of %s, outputs %v", node, m.MergeAttempt, m.Outputs.Run, hasOutputs))
}

// TestExpiredProducerLosesItsManifest: a run that stays only for its outputs needs no list of its whole result.
func TestExpiredProducerLosesItsManifest(t *testing.T) {
	policy := Policy{MaxRuns: 1, MaxAge: time.Hour}
	h, hub := newHarness(policy), new(shedHub)
	h.mustPropose(t, &fsm.RaiseLevel{Level: level.Floor})
	for _, id := range []string{"a", "b"} {
		h.mustPropose(t, &fsm.RegisterNode{BootId: "x", NodeJson: fmt.Appendf(nil, `{"id":%q}`, id)})
	}
	job := &sheaf.Job{Name: "j", Namespace: "default", Reuse: true, Outputs: []sheaf.Output{{Name: "out"}}}
	for i, id := range []sheaf.RunID{"old", "new"} {
		r := &state.Run{
			ID: id, Job: job, JobJSON: []byte("{}"), Status: sheaf.RunSucceeded, EndedMs: h.Clock.NowMs() - 1000 + int64(i),
			Partitions: table.New(1), Result: state.Result{Sealed: true, Attempt: 3, Node: 1, Copy: 2},
		}
		row := table.Row{State: sheaf.PartitionSucceeded, Attempt: 1, Node: 1}
		if id == "new" {
			index, _ := r.Reuse.ProducerIndex("old")
			r.Reuse.AddRanges([]state.ReusedRange{{Count: 1, Producer: index}})
			row = table.Row{State: sheaf.PartitionReused}
		}
		h.index++
		txn := h.machine.Store().Begin(h.index, h.Clock.NowMs())
		txn.InsertRun(r).Table().Set(0, row)
		txn.Commit()
		h.RunChanged(h.Snapshot().Run(id))
	}
	reap := func() {
		h.startTerm(policy)
		h.hub = hub
		if _, err := h.reap(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	reap()
	reap()

	snap := h.Snapshot()
	if old, latest := snap.Run("old").Result, snap.Run("new").Result; old.Sealed || !old.Expired || !latest.Sealed || latest.Expired {
		t.Errorf("got %+v and %+v, want only the first expired", old, latest)
	}
	if m, ok := snap.Origin(snap.Run("new"), 0); !ok || m.Run.ID != "old" {
		t.Errorf("got %+v, want the reused output kept", m)
	}
	if want := []string{"a: merge 3 of old, outputs false", "b: merge 3 of old, outputs false"}; !slices.Equal(hub.sheds, want) {
		t.Errorf("got the evictions %q, want %q", hub.sheds, want)
	}
	_, err := h.Propose(t.Context(), &fsm.RegisterJob{Run: "reader", JobJson: []byte(
		`{"name":"k","namespace":"default","count":1,"retry":{"attempts":1},"inputs":[{"name":"in","source":"job://old/out"}]}`)})
	if sheaf.ClassOf(err) != sheaf.NotFound || !strings.Contains(err.Error(), "the result of run old has expired") {
		t.Errorf("a job that reads it: got %v, want that it has expired", err)
	}
}
