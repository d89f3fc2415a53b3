package reuse

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// findMatches returns the matches that Compare finds for a run with the given keep.
func (w *fixture) findMatches(t interface{ Fatal(...any) }, id sheaf.RunID, keep int) []Match {
	snap := w.store.Snapshot()
	r := snap.Run(id)
	r.Job.Keep = keep
	var found []Match
	if err := Compare(context.Background(), w.store, snap, alwaysComplete, r, func(matches []Match) error {
		found = append(found, matches...)
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	return found
}

// storeMatches stores the matches of a run, as the log does, and commits the other partitions.
func (w *fixture) storeMatches(id sheaf.RunID, found []Match) {
	snap := w.store.Snapshot()
	origins := snap.Origins()
	w.change(func(txn *state.Txn) {
		r := txn.Run(id)
		reuse := state.Reuse{}
		var ranges []state.ReusedRange
		for i := range r.Partitions.Len() {
			r.Table().Set(i, table.Row{State: sheaf.PartitionSucceeded, Attempt: 1, Node: 1})
		}
		for _, m := range found {
			for i := range m.Count {
				o, _ := origins.Lookup(m.Source, int(m.SourceFirst+i))
				producer, _ := reuse.ProducerIndex(o.Run.ID)
				ranges = append(ranges,
					state.ReusedRange{First: m.First + i, Count: 1, Producer: producer, ProducerFirst: uint32(o.Partition)})
				r.Table().Set(int(m.First+i), table.Row{State: sheaf.PartitionReused})
			}
		}
		reuse.AddRanges(ranges)
		r.Change().Reuse = reuse
	})
}

// TestKeepLimitsSources: a run that reuses something from every earlier run would keep all of them forever. With keep it uses at most that
// many, those that produced most of it; if fewer are needed, keep changes nothing.
func TestKeepLimitsSources(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w, keep := newFixture(), rapid.IntRange(1, 4).Draw(t, "keep")
		var reads []string
		for day := range rapid.IntRange(1, 8).Draw(t, "days") {
			for i := range rapid.IntRange(1, 3).Draw(t, "new") {
				reads = append(reads, fmt.Sprint(day, "-", i))
			}
			if rapid.Bool().Draw(t, "remove") {
				reads = slices.Delete(slices.Clone(reads), 0, 1)
			}
			if len(reads) == 0 {
				continue
			}
			id := sheaf.RunID(fmt.Sprint("day", day))
			w.run(id, "same", reads, func(int) bool { return false })
			all, matches := w.findMatches(t, id, 0), w.findMatches(t, id, keep)
			produced := func(found []Match) map[sheaf.RunID]int {
				byProducer, origins := map[sheaf.RunID]int{}, w.store.Snapshot().Origins()
				for _, m := range found {
					for i := range m.Count {
						o, ok := origins.Lookup(m.Source, int(m.SourceFirst+i))
						if !ok {
							t.Fatal("got a match without an origin, want one")
						}
						byProducer[o.Run.ID]++
					}
				}
				return byProducer
			}
			before, after := produced(all), produced(matches)
			if len(before) <= keep && fmt.Sprint(all) != fmt.Sprint(matches) || len(before) > keep && len(after) != keep {
				t.Fatalf("day %d: got producers %v without keep and %v with keep = %d, want only the excess dropped",
					day, before, after, keep)
			}
			fewest := len(reads)
			for id, n := range after {
				fewest = min(fewest, n)
				if before[id] != n {
					t.Fatalf("day %d: got %d of %d outputs of %s reused, want all", day, n, before[id], id)
				}
			}
			for id, n := range before {
				if after[id] == 0 && n > fewest {
					t.Fatalf("day %d: got %s with %d outputs left out of %v, want the largest producers", day, id, n, after)
				}
			}
			w.storeMatches(id, matches)
		}
	})
}
