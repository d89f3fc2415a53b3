package retention

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/clock"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// harness is a reaper on a state machine. As the log, it routes the effects of commands like a term. There are no nodes.
type harness struct {
	*Reaper
	machine *fsm.Machine
	index   uint64
	before  func() // if set, is called once before the next command
}

func newHarness(policy Policy) *harness {
	h := &harness{machine: fsm.New(state.New(new(state.MemoryChunks)))}
	h.startTerm(policy)
	return h
}

func (h *harness) startTerm(policy Policy) {
	c, _ := new(clock.Anchor).Start(0, clock.Now())
	env := control.Env{Snapshot: h.machine.Store().Snapshot, Log: h, Clock: c, Logger: slog.New(slog.DiscardHandler)}
	h.Reaper = New(env, nil, policy, func(*state.Snapshot) func(*state.Run) bool { return func(*state.Run) bool { return false } })
}

func (h *harness) Apply(_ context.Context, c *fsm.Command) (fsm.Reply, error) {
	if before := h.before; before != nil {
		h.before = nil
		before()
	}
	c.TimeMs = h.Clock.NowMs()
	entry, err := fsm.Encode(c)
	if err != nil {
		return fsm.Reply{}, err
	}
	h.index++
	reply, err := h.machine.Apply(h.index, entry)
	snap, effects := h.Snapshot(), c.Effects()
	for _, id := range effects.Runs {
		if r := snap.Run(id); r != nil {
			h.RunChanged(r)
		}
	}
	for _, id := range effects.Deleted {
		if x := snap.Tombstone(id); x != nil {
			h.RunDeleted(x)
		}
	}
	return reply, err
}

func (h *harness) mustPropose(t *testing.T, body fsm.Body) {
	t.Helper()
	if _, err := h.Propose(t.Context(), body); err != nil {
		t.Fatal(err)
	}
}

func (h *harness) addCancelledRun(t *testing.T, id string) {
	t.Helper()
	h.mustPropose(t, &fsm.RegisterJob{Run: id, JobJson: []byte(`{"name":"j","count":1,"retry":{"attempts":1}}`)})
	h.mustPropose(t, &fsm.CancelRun{Run: id})
}

// TestRejectedDeletion guards against runs that are never deleted because the log rejected their deletion: the same entry named a run
// that had been retried in the meantime.
func TestRejectedDeletion(t *testing.T) {
	h := newHarness(Policy{})
	h.addCancelledRun(t, "old")
	h.addCancelledRun(t, "new")
	h.before = func() { h.mustPropose(t, &fsm.RetryRun{Run: "new"}) }
	if _, err := h.reap(t.Context()); err != nil {
		t.Fatal(err)
	}
	snap := h.Snapshot()
	if r := snap.Run("new"); r == nil || r.Status.Terminal() {
		t.Errorf("retried run: got %+v, want it active", r)
	}
	if r := snap.Run("old"); r != nil || snap.Tombstone("old") == nil {
		t.Errorf("other run: got %+v, want a tombstone", r)
	}
}

// TestRetentionWithReuse guards against chains in which each run pins the one before it forever. With keep or the servers'
// retention, exactly the newest runs and the producers of their outputs stay, and the newest have all their outputs.
func TestRetentionWithReuse(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		keep := rapid.IntRange(1, 3).Draw(t, "keep")
		job := &sheaf.Job{Name: "j", Namespace: "default", Reuse: true}
		policy := Policy{MaxRuns: keep, MaxAge: time.Hour}
		if rapid.Bool().Draw(t, "the job has keep") {
			job.Keep, policy.MaxRuns = keep, 100
		}
		h := newHarness(policy)
		store := h.machine.Store()
		h.anyKeep.Store(job.Keep > 0)

		const files = 3
		startMs := h.Clock.NowMs() - 1000
		var runs []sheaf.RunID
		var producers [][files]sheaf.RunID
		total := rapid.IntRange(1, 15).Draw(t, "runs")
		upgrade := rapid.IntRange(0, total-1).Draw(t, "upgrade")
		for n := range total {
			id := sheaf.RunID(fmt.Sprint("r", n))
			r := &state.Run{
				ID: id, Job: job, JobJSON: []byte("{}"), Status: sheaf.RunSucceeded, EndedMs: startMs + int64(n),
				Partitions: table.New(files),
			}
			h.index++
			txn := store.Begin(h.index, h.Clock.NowMs())
			if n == upgrade {
				txn.SetLevel(level.Floor)
			}
			producer := [files]sheaf.RunID{id, id, id}
			for p := range files {
				if n > 0 && rapid.Bool().Draw(t, "unchanged") {
					producer[p] = producers[n-1][p]
					index, _ := r.Reuse.ProducerIndex(producer[p])
					r.Reuse.AddRanges([]state.ReusedRange{{First: uint32(p), Count: 1, Producer: index, ProducerFirst: uint32(p)}})
				}
			}
			rows := txn.InsertRun(r).Table()
			for p := range files {
				row := table.Row{State: sheaf.PartitionReused}
				if producer[p] == id {
					row = table.Row{State: sheaf.PartitionSucceeded, Attempt: 1, Node: 1}
				}
				rows.Set(p, row)
			}
			txn.Commit()
			runs, producers = append(runs, id), append(producers, producer)
			h.RunChanged(store.Snapshot().Run(id))
			if n < upgrade { // an earlier release has left this run
				continue
			}
			if rapid.IntRange(0, 5).Draw(t, "leader") == 0 {
				h.startTerm(policy)
			}
			if _, err := h.reap(t.Context()); err != nil {
				t.Fatal(err)
			}

			snap, want := store.Snapshot(), map[sheaf.RunID]bool{}
			for i := max(0, n+1-keep); i <= n; i++ {
				want[runs[i]] = true
				for p, producer := range producers[i] {
					want[producer] = true
					if m, ok := snap.Origin(snap.Run(runs[i]), p); !ok || m.Run.ID != producer {
						t.Fatalf("partition %d of %s: got %+v, want the output of %s", p, runs[i], m, producer)
					}
				}
			}
			var got []sheaf.RunID
			for r := range snap.Runs() {
				got = append(got, r.ID)
				for p := range files {
					if _, ok := snap.Origin(r, p); !ok && !strings.Contains(snap.OutputLoss(r, p).Msg, "has expired") {
						t.Fatalf("partition %d of %s: got %q, want that it has expired", p, r.ID, snap.OutputLoss(r, p).Msg)
					}
				}
			}
			if slices.Sort(got); !slices.Equal(got, slices.Sorted(maps.Keys(want))) {
				t.Fatalf("got the runs %v, want %v", got, slices.Sorted(maps.Keys(want)))
			}
		}
	})
}

// TestDeleteNamesRunTwice: such an entry, which earlier leaders may have logged, producer every server panic.
func TestDeleteNamesRunTwice(t *testing.T) {
	h := newHarness(Policy{})
	h.addCancelledRun(t, "r")
	h.mustPropose(t, &fsm.DeleteRun{Run: "r", More: []string{"r"}})
	if r := h.Snapshot().Run("r"); r != nil {
		t.Errorf("got %+v, want it deleted", r)
	}
}
