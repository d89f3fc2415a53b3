package table

import (
	"iter"

	"github.com/sheaf-run/agent/sheaf"
)

// Ranges returns the partitions whose state is in set, starting at partition `from`, in at most limit ranges; 0 means no limit.
func (t *Table) Ranges(set States, from, limit int) sheaf.Ranges {
	var r sheaf.Ranges
	t.eachPage(set, func(k int, p *page) bool {
		base, n := k*pageSize, t.pageLen(k)
		lo := max(from-base, 0)
		if lo >= n {
			return true
		}
		if p == nil || p.count(set) == n {
			r = r.AddRange(base+lo, base+n-1)
		} else {
			for i := lo; i < n; i++ {
				if set.Has(p.state(i)) {
					r = r.Add(base + i)
				}
			}
		}
		return limit == 0 || len(r) <= limit
	})
	if limit > 0 && len(r) > limit {
		r = r[:limit]
	}
	return r
}

// Ready returns the first pending partitions, starting at partition `from`, that may be placed at nowMs. It returns
// at most limit partitions.
func (t *Table) Ready(nowMs int64, from, limit int) sheaf.Ranges {
	var r sheaf.Ranges
	if limit <= 0 {
		return nil
	}
	t.eachPage(Set(sheaf.PartitionPending), func(k int, p *page) bool {
		base, n := k*pageSize, t.pageLen(k)
		lo := max(from-base, 0)
		if lo >= n {
			return true
		}
		if p == nil || int(p.counts[sheaf.PartitionPending]) == n && p.delayed == 0 {
			hi := min(n, lo+limit)
			r = r.AddRange(base+lo, base+hi-1)
			limit -= hi - lo
			return limit > 0
		}
		for i := lo; i < n && limit > 0; i++ {
			if p.state(i) == sheaf.PartitionPending && (p.delayed == 0 || p.started(i) <= nowMs) {
				r = r.Add(base + i)
				limit--
			}
		}
		return limit > 0
	})
	return r
}

// CountReady returns the number of pending partitions that may be placed at nowMs, and the time at which the next of the
// others may be; 0 if there is none.
func (t *Table) CountReady(nowMs int64) (ready int, nextMs int64) {
	ready = t.counts[sheaf.PartitionPending]
	if t.delayed == 0 {
		return ready, 0
	}
	t.eachPage(Set(sheaf.PartitionPending), func(k int, p *page) bool {
		if p == nil || p.delayed == 0 {
			return true
		}
		for i := range int(p.n) {
			if p.state(i) != sheaf.PartitionPending {
				continue
			}
			if next := p.started(i); next > nowMs {
				ready--
				if nextMs == 0 || next < nextMs {
					nextMs = next
				}
			}
		}
		return true
	})
	return ready, nextMs
}

// In yields the partitions in a state, in order.
func (t *Table) In(s sheaf.PartitionState) iter.Seq2[int, Row] {
	return func(yield func(int, Row) bool) {
		t.eachPage(Set(s), func(k int, p *page) bool {
			for i := range t.pageLen(k) {
				if p == nil {
					if !yield(k*pageSize+i, initialRow(s)) {
						return false
					}
				} else if p.state(i) == s && !yield(k*pageSize+i, p.row(i)) {
					return false
				}
			}
			return true
		})
	}
}

// RowsOn yields the partitions in a state on a node, in order.
func (t *Table) RowsOn(s sheaf.PartitionState, node uint32) iter.Seq2[int, Row] {
	return func(yield func(int, Row) bool) {
		left := t.Len() // at most
		switch s {
		case sheaf.PartitionAssigned:
			left = int(t.OnNode(node).Assigned)
		case sheaf.PartitionSucceeded:
			left = int(t.OnNode(node).Committed)
		}
		if left == 0 {
			return
		}
		t.eachPage(Set(s), func(k int, p *page) bool {
			if p == nil || p.data == nil {
				return true
			}
			for i := range int(p.n) {
				if p.state(i) != s || p.u32(colNode, i) != node {
					continue
				}
				left--
				if !yield(k*pageSize+i, p.row(i)) || left == 0 {
					return false
				}
			}
			return true
		})
	}
}

// eachPage calls f for each page that holds a partition in one of the states of set, in order, until f returns false.
// A nil page is untouched: all its partitions are pending.
func (t *Table) eachPage(set States, f func(k int, p *page) bool) {
	pending := set.Has(sheaf.PartitionPending)
	for gi, g := range t.groups {
		if g == nil && !pending || g != nil && !g.any(set) {
			continue
		}
		first := gi * groupSize
		last := min(first+groupSize, t.pageCount())
		for k := first; k < last; k++ {
			var p *page
			if g != nil {
				p = g.pages[k-first]
			}
			if p == nil && !pending || p != nil && p.count(set) == 0 {
				continue
			}
			if !f(k, p) {
				return
			}
		}
	}
}

// count returns the number of partitions of the page in one of the states of set.
func (p *page) count(set States) int {
	n := 0
	for s, c := range p.counts {
		if set.Has(sheaf.PartitionState(s)) {
			n += int(c)
		}
	}
	return n
}

func (g *group) any(set States) bool {
	for s, c := range g.counts {
		if c > 0 && set.Has(sheaf.PartitionState(s)) {
			return true
		}
	}
	return false
}
