package state

import (
	"iter"

	"github.com/sheaf-run/agent/sheaf"
)

// Pool is a stored pool. A Pool in a snapshot never changes.
type Pool struct {
	sheaf.Pool
	Modified uint64 `json:"modified"` // raft index
}

// Pool returns the pool with that name, or nil.
func (v *view) Pool(name string) *Pool { return first[*Pool](v, tablePools, byID, nameKey(name)) }

// Pools returns all pools, by name.
func (s *Snapshot) Pools() iter.Seq[*Pool] { return scan[*Pool](s, tablePools, byID, nil) }

// Pools returns all pools, by name.
func (t *Txn) Pools() []*Pool { return list[*Pool](t, tablePools, byID, nil) }

// PutPool stores x. The caller must not change x afterwards.
func (t *Txn) PutPool(x *Pool) { must(t.mem.Insert(tablePools, x)) }

// DeletePool removes a pool.
func (t *Txn) DeletePool(x *Pool) { must(t.mem.Delete(tablePools, x)) }

// PoolPrepareMark returns the latest failure to prepare the run that counts against a pool, or the zero mark.
func (r *Run) PoolPrepareMark(pool string) PrepareMark {
	for _, m := range r.Prepare {
		if m.Pool == pool {
			return m
		}
	}
	return PrepareMark{}
}
