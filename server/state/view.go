package state

import (
	"iter"
	"slices"

	"github.com/hashicorp/go-memdb"
)

// view has the lookups that a Snapshot and a Txn share. Their results are only for reading. Within a Txn, runs are as they were before
// its entry.
type view struct {
	db   *memdb.MemDB // of a Snapshot
	mem  *memdb.Txn   // of a Txn
	meta meta
}

func (v *view) txn() *memdb.Txn {
	if v.mem != nil {
		return v.mem
	}
	return v.db.Txn(false)
}

// reader is a view, or what embeds one.
type reader interface{ txn() *memdb.Txn }

// first returns the row with a key in an index, or nil.
func first[T any](r reader, table, index string, key []byte) T {
	row, err := r.txn().First(table, index, key)
	must(err)
	t, _ := row.(T)
	return t
}

// scan returns the rows whose key in an index starts with prefix.
func scan[T any](r reader, table, index string, prefix []byte) iter.Seq[T] {
	return func(yield func(T) bool) {
		it, err := r.txn().Get(table, index+"_prefix", prefix)
		must(err)
		for row := it.Next(); row != nil; row = it.Next() {
			if !yield(row.(T)) {
				return
			}
		}
	}
}

// list is scan for callers that change the table while they range over its rows.
func list[T any](r reader, table, index string, prefix []byte) []T {
	return slices.Collect(scan[T](r, table, index, prefix))
}

// must panics on errors of go-memdb, which only an invalid table or index name causes.
func must(err error) {
	if err != nil {
		panic("state: " + err.Error())
	}
}
