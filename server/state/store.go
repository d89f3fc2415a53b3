// Package state holds everything that the replicated log has decided: runs, nodes, backups, tombstones and the
// cluster itself. It stores this state, lets others read, watch and compare it, and writes it to snapshots. Only
// package fsm decides about changes.
//
// A [Snapshot] never changes, and any number of goroutines may read it without a lock. One [Txn] writes at a time.
// Its changes become visible all at once, in snapshots taken after its Commit. go-memdb holds the small tables and
// provides the watches. The partitions of a run are a table.Table, to which the run's row points.
package state

import (
	"sync/atomic"

	"github.com/hashicorp/go-memdb"

	"github.com/sheaf-run/agent/sheaf"
)

// Cluster is the cluster's identity, from the first entry of the log.
type Cluster struct {
	ID     string `json:"id"`
	Region string `json:"region"`
}

// meta holds the values that exist once per snapshot.
type meta struct {
	Index   uint64  `json:"index"` // of the last entry applied
	TimeMs  int64   `json:"time"`  // cluster time, Unix ms
	Cluster Cluster `json:"cluster"`
	Nodes   uint32  `json:"nodes"` // highest node number ever assigned

	// Level is the format of the log; see package level. Snapshots of level 0 do not contain it.
	Level uint32 `json:"level,omitempty"`
	// Epoch is raised when a snapshot is restored. Until then, regions have seen attempts that this log no longer has.
	Epoch uint32 `json:"epoch,omitempty"`
	// Restored is the index of the snapshot that was restored last. It is set from level 11 on.
	Restored uint64 `json:"restored,omitempty"`
	// Homes lists the regions that have assigned work to this one, by name.
	Homes []Home `json:"homes,omitempty"`

	// Notifications counts the notifications of jobs.
	Notifications notificationCounts `json:"notices,omitzero"`
	// Usage counts the daily sums.
	Usage usageCounts `json:"usage,omitzero"`

	// Quotas has the quotas by namespace. A change replaces the map.
	Quotas map[string]Quota `json:"quotas,omitempty"`

	Operator *Operator `json:"operator,omitempty"` // nil until set
	// ACLBootstrap is the index at which the first management token was created; 0 if there was none.
	ACLBootstrap uint64 `json:"aclBootstrap,omitempty"`
	// Authority is the ID of the cluster whose access rules apply here; see Snapshot.Authority.
	Authority string `json:"authority,omitempty"`
	// Predecessor is the ID of the cluster that this one followed before, or that its state was restored from.
	Predecessor string `json:"predecessor,omitempty"`
}

// Store holds the newest state. The zero value is not usable; see [New].
type Store struct {
	chunks ChunkStore
	db     *memdb.MemDB // replaced by Restore
	now    atomic.Pointer[Snapshot]
}

// New returns an empty store that keeps the chunks of manifests in chunks.
func New(chunks ChunkStore) *Store {
	s := &Store{chunks: chunks}
	s.reset(newDB(), meta{})
	return s
}

// Snapshot returns the newest state.
func (s *Store) Snapshot() *Snapshot { return s.now.Load() }

// Chunks returns the store for the bytes of manifests.
func (s *Store) Chunks() ChunkStore { return s.chunks }

// reset replaces the state with db, and notifies readers of the old one.
func (s *Store) reset(db *memdb.MemDB, m meta) {
	s.db = db
	mem := db.Txn(true)
	must(mem.Insert(tableTouched, &lastChange{touchedSince, max(m.Index, 1)}))
	mem.Commit()
	old := s.now.Swap(&Snapshot{view: view{db: db.Snapshot(), meta: m}, abandoned: make(chan struct{})})
	if old != nil {
		close(old.abandoned)
	}
}

// Tombstone marks a deleted run until its outputs are deleted too.
type Tombstone struct {
	// Unpublished is a URL below which merges of the run may have left files that do not belong to its published
	// result. It is empty if there are none.
	Unpublished string `json:"unpublished,omitempty"`
	// Uploads is a URL below which nodes of the run may have left pending uploads for its command.
	Uploads string `json:"uploads,omitempty"`
	// Parts is the URL of a run with direct that has never merged. Its nodes may have left parts there.
	Parts string `json:"parts,omitempty"`
	// Namespace is set with Uploads or Parts. Nothing has proved that the run may write there, so only its own access applies.
	Namespace string `json:"namespace,omitempty"`

	Run       sheaf.RunID `json:"run"`
	DeletedMs int64       `json:"deleted"` // cluster time
	// Regions lists the regions that may have something of the run, by number. The tombstone stays until all of them
	// have deleted it or were removed.
	Regions []uint32 `json:"regions,omitempty"`
}

// Backup is the second valid attempt of an assigned partition.
type Backup struct {
	Run       sheaf.RunID `json:"run"`
	Partition uint32      `json:"partition"`
	Attempt   uint32      `json:"attempt"`
	Node      uint32      `json:"node"`
}
