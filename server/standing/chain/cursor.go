package chain

import (
	"slices"

	"github.com/sheaf-run/agent/server/state"
)

// Cursor spares a plan the slices that were finished at the plan before, and for which nothing has changed since. It is only a cache: an
// empty one gives the same plan.
type Cursor struct {
	index    uint64 // of the snapshot
	versions uint64 // the sum of those of the related jobs
	open     []*state.Slice
}

// IsIdle reports whether all slices were finished.
func (c Cursor) IsIdle() bool { return len(c.open) == 0 }

// candidates returns the slices that a plan must examine, the oldest first, and the beginning of its cursor.
func (p *planner) candidates(last Cursor) ([]*state.Slice, Cursor) {
	n, next := p.job, Cursor{index: p.Index()}
	if !n.hasValues() {
		return []*state.Slice{n.newest()}, Cursor{}
	}
	related, found := slices.Clone(n.above), slices.Clone(last.open)
	for _, join := range p.joins(n) {
		related, found = appendNew(related, join.above...), append(found, join.newest())
	}
	for _, job := range related {
		if !job.stands() {
			return n.allSlices(), Cursor{}
		}
		next.versions += job.standing.Version
		if job.table.Modified <= last.index {
			continue
		}
		for _, s := range job.table.All {
			if s.Modified > last.index {
				found = append(found, s)
			}
		}
	}
	mayMatchSeveral := func(s *state.Slice) bool { return s.HasValues() && !slices.Equal(n.table.Names, []string{s.Names}) }
	if next.versions != last.versions || slices.ContainsFunc(found, mayMatchSeveral) {
		return n.allSlices(), next
	}
	for _, key := range slices.Concat(p.env.Remakes(n.name), p.corrected) {
		if s := n.table.Find(key); s != nil {
			found = append(found, s)
		}
	}
	found = slices.DeleteFunc(found, func(s *state.Slice) bool { return !n.has(s.Key) })
	return n.ownSlices(append(found, n.newest())), next
}
