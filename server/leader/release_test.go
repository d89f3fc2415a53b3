package leader

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// TestRetentionWithReuse guards against chains in which each run holds the one before it for ever. With keep or the servers'
// retention, exactly the newest runs and the producers of their outputs stay, and the newest have all their outputs.
func TestRetentionWithReuse(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		keep := rapid.IntRange(1, 3).Draw(t, "keep")
		job := &sheaf.Job{Name: "j", Namespace: "default", Reuse: true}
		store := state.New(new(state.MemoryChunks))
		log := &plainLog{machine: fsm.New(store)}
		config := Config{Log: log, Store: store, Logger: slog.New(slog.DiscardHandler), KeepRuns: keep, KeepFor: time.Hour}
		if rapid.Bool().Draw(t, "the job has keep") {
			job.Keep, config.KeepRuns = keep, 100
		}
		term := New(config)
		term.keeps.Store(job.Keep > 0)

		const files = 3
		began := term.NowMs() - 1000
		var runs []sheaf.RunID
		var producers [][files]sheaf.RunID
		total := rapid.IntRange(1, 15).Draw(t, "runs")
		upgrade := rapid.IntRange(0, total-1).Draw(t, "upgrade")
		for n := range total {
			id := sheaf.RunID(fmt.Sprint("r", n))
			r := &state.Run{
				ID: id, Job: job, JobJSON: []byte("{}"), Status: sheaf.RunSucceeded, EndedMs: began + int64(n),
				Partitions: table.New(files),
			}
			log.index++
			txn := store.Begin(log.index, term.NowMs())
			if n == upgrade {
				txn.SetLevel(level.Recovery)
			}
			made := [files]sheaf.RunID{id, id, id}
			for p := range files {
				if n > 0 && rapid.Bool().Draw(t, "unchanged") {
					made[p] = producers[n-1][p]
					maker, _ := r.Reuse.MakerOf(made[p])
					r.Reuse.Take([]state.Taken{{First: uint32(p), Count: 1, Maker: maker, MadeAs: uint32(p)}})
				}
			}
			rows := txn.InsertRun(r).Table()
			for p := range files {
				row := table.Row{State: sheaf.PartitionReused}
				if made[p] == id {
					row = table.Row{State: sheaf.PartitionSucceeded, Attempt: 1, Node: 1}
				}
				rows.Set(p, row)
			}
			txn.Commit()
			runs, producers = append(runs, id), append(producers, made)
			term.history.add(store.Snapshot().Run(id))
			if rapid.IntRange(0, 5).Draw(t, "leader") == 0 {
				term = New(config)
			}
			if _, err := term.retain(t.Context()); err != nil {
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
			}
			if slices.Sort(got); n >= upgrade && !slices.Equal(got, slices.Sorted(maps.Keys(want))) {
				t.Fatalf("got the runs %v, want %v", got, slices.Sorted(maps.Keys(want)))
			}
		}
	})
}

// TestDeleteNamesRunTwice: such an entry, which earlier leaders may have logged, made every server panic.
func TestDeleteNamesRunTwice(t *testing.T) {
	store := state.New(new(state.MemoryChunks))
	term := New(Config{Log: &plainLog{machine: fsm.New(store)}, Store: store, Logger: slog.New(slog.DiscardHandler)})
	job := []byte(`{"name":"j","count":1,"retry":{"attempts":1}}`)
	for _, c := range []*fsm.Command{
		{Body: &fsm.Command_RegisterJob{RegisterJob: &fsm.RegisterJob{Run: "r", JobJson: job}}},
		{Body: &fsm.Command_CancelRun{CancelRun: &fsm.CancelRun{Run: "r"}}},
		{Body: &fsm.Command_DeleteRun{DeleteRun: &fsm.DeleteRun{Run: "r", More: []string{"r"}}}},
	} {
		if _, err := term.propose(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	if r := store.Snapshot().Run("r"); r != nil {
		t.Errorf("got %+v, want it deleted", r)
	}
}
