package state

import (
	"iter"
	"strings"

	"github.com/hashicorp/go-memdb"

	"github.com/sheaf-run/agent/sheaf"
)

// RunsFrom returns the runs whose ID begins with prefix, by ID or in reverse, beginning with the ID from; "" begins with the first. It
// scans no others, so that the last page of a list costs no more than the first.
func (s *Snapshot) RunsFrom(prefix string, from sheaf.RunID, reverse bool) iter.Seq[*Run] {
	return func(yield func(*Run) bool) {
		var it memdb.ResultIterator
		var err error
		switch txn := s.db.Txn(false); {
		case !reverse:
			it, err = txn.LowerBound(tableRuns, byID, []byte(max(string(from), prefix)))
		case from == "" || string(from) > prefix+"\xff":
			it, err = txn.ReverseLowerBound(tableRuns, byID, []byte(prefix+"\xff")) // after all names
		default:
			it, err = txn.ReverseLowerBound(tableRuns, byID, nameKey(from))
		}
		must(err)
		for row := it.Next(); row != nil; row = it.Next() {
			r := row.(*Run)
			if !strings.HasPrefix(string(r.ID), prefix) || !yield(r) {
				return
			}
		}
	}
}
