package reuse

import (
	"cmp"
	"context"
	"slices"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// A run whose outputs others use cannot be deleted. If each run of a daily job reused something from all earlier runs, none of them could
// ever be deleted. So a run of a job with keep reuses outputs of at most that many runs, and produces the rest again.

// chooseProducers chooses the runs whose outputs r may reuse: those that produced most of its partitions. It returns nil if there is no
// need to choose.
func chooseProducers(ctx context.Context, chunks Chunks, snap *state.Snapshot, nodes Nodes, r *state.Run,
	sources []*state.Run) (map[sheaf.RunID]bool, error) {
	limit := r.Job.Keep
	if limit == 0 || !mayExceedProducers(sources, limit) {
		return nil, nil
	}
	produced := map[sheaf.RunID]int{}
	origins := snap.Origins()
	err := compare(ctx, chunks, snap, nodes, r, sources, func(found []Match) error {
		for _, m := range found {
			for i := range int(m.Count) {
				if o, ok := origins.Lookup(m.Source, int(m.SourceFirst)+i); ok {
					produced[o.Run.ID]++
				}
			}
		}
		return ctx.Err()
	})
	if err != nil || len(produced) <= limit {
		return nil, err
	}
	var order []*state.Run
	for id := range produced {
		order = append(order, snap.Run(id))
	}
	slices.SortFunc(order, func(a, b *state.Run) int { // of equal ones, the newer: the older can be deleted sooner
		return cmp.Or(cmp.Compare(produced[b.ID], produced[a.ID]), cmp.Compare(b.Created, a.Created))
	})
	chosen := map[sheaf.RunID]bool{}
	for _, x := range order[:limit] {
		chosen[x.ID] = true
	}
	return chosen, nil
}

// mayExceedProducers reports whether the outputs of some runs may come from more than limit runs.
func mayExceedProducers(sources []*state.Run, limit int) bool {
	seen := map[sheaf.RunID]bool{}
	for _, s := range sources {
		seen[s.ID] = true
		for _, id := range s.Reuse.Producers {
			seen[id] = true
		}
	}
	return len(seen) > limit
}

// filterByProducer returns the parts of matches whose outputs the chosen runs produced.
func filterByProducer(origins *state.Origins, chosen map[sheaf.RunID]bool, found []Match) []Match {
	var kept []Match
	for _, m := range found {
		open := false // the last match can be extended
		for i := range m.Count {
			o, ok := origins.Lookup(m.Source, int(m.SourceFirst+i))
			switch {
			case !ok || !chosen[o.Run.ID]:
				open = false
			case open:
				kept[len(kept)-1].Count++
			default:
				kept = append(kept, Match{m.Source, m.First + i, 1, m.SourceFirst + i})
				open = true
			}
		}
	}
	return kept
}
