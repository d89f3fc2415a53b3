package table

import (
	"iter"

	"github.com/sheaf-run/agent/sheaf"
)

// Stamp records the raft index of the edit on the pages that it writes.
func (e *Edit) Stamp(index uint64) { e.owner.index = index }

// PageInfo describes the partitions of one page.
type PageInfo struct {
	First, Len int
	States     States // that occur in it
	Uniform    bool   // all its rows are equal
	Written    uint64 // raft index of its last change; 0 if it is uniform, or unchanged since the table was decoded
}

// Pages yields all pages in order, so that a reader can skip unchanged rows.
func (t *Table) Pages() iter.Seq[PageInfo] {
	return func(yield func(PageInfo) bool) {
		for k := range t.pageCount() {
			s := PageInfo{First: k * pageSize, Len: t.pageLen(k)}
			if p := t.page(k); p == nil || p.data == nil {
				s.Uniform, s.States = true, Set(t.Row(s.First).State)
			} else {
				for state, n := range p.counts {
					if n > 0 {
						s.States |= 1 << state
					}
				}
				if p.owner != nil {
					s.Written = p.owner.index
				}
			}
			if s.States.Has(Waiting) {
				s.States = s.States&^Set(Waiting) | Set(sheaf.PartitionPending)
			}
			if !yield(s) {
				return
			}
		}
	}
}
