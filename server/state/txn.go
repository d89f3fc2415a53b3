package state

import (
	"slices"
	"sync/atomic"

	"github.com/hashicorp/go-memdb"

	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// Txn is the change that one log entry makes. It belongs to one goroutine and ends with Commit or Abort. It returns
// copies for writing; data that snapshots point to does not change.
type Txn struct {
	view
	store *Store
	runs  map[sheaf.RunID]*RunTxn
	order []*RunTxn // runs in the order of first use, so that nothing depends on the order of a map

	journal journal
	changes memdb.Changes // once committed, if tracked
}

// Begin starts the change made by the entry at index. It advances cluster time to timeMs, unless it is already later.
func (s *Store) Begin(index uint64, timeMs int64) *Txn {
	t := &Txn{view: view{mem: s.db.Txn(true), meta: s.Snapshot().meta}, store: s, journal: s.Snapshot().journal}
	t.meta.Index = index
	t.meta.TimeMs = max(t.meta.TimeMs, timeMs)
	return t
}

// SetCluster sets the cluster's identity.
func (t *Txn) SetCluster(c Cluster) { t.meta.Cluster = c }

// SetLevel sets the level of the log.
func (t *Txn) SetLevel(l uint32) { t.meta.Level = l }

// Chunks returns the store for the bytes of manifests.
func (t *Txn) Chunks() ChunkStore { return t.store.chunks }

// Abort drops the change. The entry still counts as applied: index and time advance.
func (t *Txn) Abort() {
	t.mem.Abort()
	old := t.store.Snapshot()
	m := old.meta
	m.Index, m.TimeMs = t.meta.Index, t.meta.TimeMs
	t.store.now.Store(&Snapshot{view: view{db: old.db, meta: m}, journal: old.journal, abandoned: old.abandoned})
}

// Commit makes the change the newest state and wakes its watchers.
func (t *Txn) Commit() {
	for _, r := range t.order {
		t.addDailyUsage(r)
		if changed := r.edit != nil && r.edit.Changed(); changed {
			r.edit.Stamp(t.meta.Index)
			r.Partitions = r.edit.Table()
		} else if !r.dirty {
			continue // an entry that changes nothing wakes nobody
		}
		r.Modified = t.meta.Index
		must(t.mem.Insert(tableRuns, r.Run))
		t.touchRun(r.Run)
	}
	t.changes = t.mem.Changes()
	t.mem.Commit()
	s := t.store
	s.now.Store(&Snapshot{view: view{db: s.db.Snapshot(), meta: t.meta}, journal: t.journal, abandoned: s.Snapshot().abandoned})
}

// Run returns a run for writing, or nil. Further calls return the same.
func (t *Txn) Run(id sheaf.RunID) *RunTxn {
	if r, ok := t.runs[id]; ok {
		return r
	}
	old := t.Peek(id)
	if old == nil {
		return nil
	}
	c := *old
	c.digest = new(atomic.Uint64)
	return t.open(&c)
}

// InsertRun adds a run. Its ID must be unused.
func (t *Txn) InsertRun(r *Run) *RunTxn {
	r.digest = new(atomic.Uint64)
	r.Created = t.meta.Index
	r.internJob(t.mem)
	x := t.open(r)
	x.dirty = true
	return x
}

func (t *Txn) open(r *Run) *RunTxn {
	if t.runs == nil {
		t.runs = map[sheaf.RunID]*RunTxn{}
	}
	x := &RunTxn{Run: r, level: t.Level()}
	t.runs[r.ID] = x
	t.order = append(t.order, x)
	return x
}

// LiveRuns returns the IDs of the unfinished runs, oldest first.
func (t *Txn) LiveRuns() []sheaf.RunID {
	return t.runIDs(byLive, nil)
}

// WaitingRuns returns the IDs of the runs that waited for others before this entry, oldest first.
func (t *Txn) WaitingRuns() []sheaf.RunID {
	return t.runIDs(byWaits, nil)
}

func (t *Txn) runIDs(index string, prefix []byte) (ids []sheaf.RunID) {
	for r := range scan[*Run](t, tableRuns, index, prefix) {
		ids = append(ids, r.ID)
	}
	return ids
}

// Peek returns the run as it was before this entry, for reading, or nil.
func (t *Txn) Peek(id sheaf.RunID) *Run {
	return first[*Run](t, tableRuns, byID, nameKey(id))
}

// DeleteRun removes a run and leaves the tombstone in its place.
func (t *Txn) DeleteRun(r *RunTxn, tombstone *Tombstone) {
	r.dirty, r.edit = false, nil
	for _, b := range t.Backups(r.ID) {
		must(t.mem.Delete(tableBackups, b))
	}
	for _, c := range list[*Carryover](t, tableCarryovers, byID, nameKey(r.ID)) {
		must(t.mem.Delete(tableCarryovers, c))
	}
	must(t.mem.Delete(tableRuns, t.Peek(r.ID)))
	t.touchRun(r.Run)
	must(t.mem.Insert(tableTombstones, tombstone))
}

// DeleteTombstone removes a tombstone.
func (t *Txn) DeleteTombstone(x *Tombstone) { must(t.mem.Delete(tableTombstones, x)) }

// Nodes returns all nodes by ID, without the rows of regions, for reading.
func (t *Txn) Nodes() []*Node {
	return slices.DeleteFunc(slices.Collect(t.allNodes()), func(n *Node) bool { return n.Remote != "" })
}

// PutNode stores n. The caller must not change n afterwards. A new node gets its number.
func (t *Txn) PutNode(n *Node) {
	if n.Number == 0 {
		t.meta.Nodes++
		n.Number = t.meta.Nodes
	}
	n.Modified = t.meta.Index
	must(t.mem.Insert(tableNodes, n))
	t.touch(touchedNodes)
}

// DeleteNode forgets a node. Its number is never used again.
func (t *Txn) DeleteNode(n *Node) {
	must(t.mem.Delete(tableNodes, n))
	t.touch(touchedNodes)
}

// Backup returns the second valid attempt at a partition, or nil.
func (t *Txn) Backup(run sheaf.RunID, partition uint32) *Backup {
	return first[*Backup](t, tableBackups, byID, backupKey(run, partition))
}

// Backups returns the backups of a run, by partition.
func (t *Txn) Backups(run sheaf.RunID) []*Backup {
	return list[*Backup](t, tableBackups, byID, nameKey(run))
}

// PutBackup stores b. The caller must not change b afterwards.
func (t *Txn) PutBackup(r *RunTxn, b *Backup) {
	r.Change().Backups++
	must(t.mem.Insert(tableBackups, b))
}

// DeleteBackup removes a backup of r.
func (t *Txn) DeleteBackup(r *RunTxn, b *Backup) {
	r.Change().Backups--
	must(t.mem.Delete(tableBackups, b))
}

// RunTxn is a run within a Txn. Its fields may be read; use Change to write them.
type RunTxn struct {
	*Run
	edit       *table.Edit
	dirty      bool
	ownsErrors bool   // Errors is our own copy
	level      uint32 // of the log

	charged sheaf.UsageTotals // in this transaction
}

// Change returns the row for writing.
func (r *RunTxn) Change() *Run {
	r.dirty = true
	return r.Run
}

// Table returns the partitions for reading and writing. Run.Partitions does not show the changes until the
// transaction commits.
func (r *RunTxn) Table() *table.Edit {
	if r.edit == nil {
		r.edit = r.Partitions.Edit()
	}
	return r.edit
}

// InFlight is like [Run.InFlight], within the transaction.
func (r *RunTxn) InFlight() int { return r.Counts().Assigned + r.Backups }
