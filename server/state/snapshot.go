package state

import (
	"iter"
	"slices"

	"github.com/hashicorp/go-memdb"

	"github.com/sheaf-run/agent/sheaf"
)

// Snapshot is the state after one entry of the log. It never changes.
type Snapshot struct {
	db        *memdb.MemDB
	meta      meta
	journal   journal
	abandoned chan struct{}
}

// Index returns the raft index of the last entry applied.
func (s *Snapshot) Index() uint64 { return s.meta.Index }

// TimeMs returns cluster time in Unix milliseconds.
func (s *Snapshot) TimeMs() int64 { return s.meta.TimeMs }

// Cluster returns the cluster's identity. Its ID is empty before Bootstrap.
func (s *Snapshot) Cluster() Cluster { return s.meta.Cluster }

// Level returns the level of the log; see package level.
func (s *Snapshot) Level() uint32 { return s.meta.Level }

// Abandoned returns a channel that is closed when a snapshot from elsewhere replaces the whole state. Channels from earlier Watch calls do
// not fire anymore then.
func (s *Snapshot) Abandoned() <-chan struct{} { return s.abandoned }

// Run returns the run with that ID, or nil.
func (s *Snapshot) Run(id sheaf.RunID) *Run { return first[*Run](s, tableRuns, byID, nameKey(id)) }

// WatchRun is like Run, and also returns a channel that is closed when the run appears, or when it or one of its
// partitions changes.
func (s *Snapshot) WatchRun(id sheaf.RunID) (*Run, <-chan struct{}) {
	ch, row, err := s.db.Txn(false).FirstWatch(tableRuns, byID, nameKey(id))
	must(err)
	r, _ := row.(*Run)
	return r, ch
}

// Runs returns all runs, by ID.
func (s *Snapshot) Runs() iter.Seq[*Run] { return scan[*Run](s, tableRuns, byID, nil) }

// RunsWithPrefix returns the runs whose ID begins with prefix, by ID.
func (s *Snapshot) RunsWithPrefix(prefix string) iter.Seq[*Run] {
	return scan[*Run](s, tableRuns, byID, []byte(prefix))
}

// RunsOfJob returns the runs of a job, oldest first.
func (s *Snapshot) RunsOfJob(namespace, name string) iter.Seq[*Run] {
	return scan[*Run](s, tableRuns, byJob, jobKey(namespace, name))
}

// LatestRun returns the newest run of a job, or nil.
func (s *Snapshot) LatestRun(namespace, name string) *Run {
	row, err := s.db.Txn(false).Last(tableRuns, byJob+"_prefix", jobKey(namespace, name))
	must(err)
	r, _ := row.(*Run)
	return r
}

// LiveRuns returns the unfinished runs, oldest first.
func (s *Snapshot) LiveRuns() iter.Seq[*Run] { return scan[*Run](s, tableRuns, byLive, nil) }

// Node returns the node with that ID, or nil.
func (s *Snapshot) Node(id sheaf.NodeID) *Node {
	return first[*Node](s, tableNodes, byID, nameKey(id))
}

// NodeByNumber returns the node with that number, or nil. Columns refer to nodes by number.
func (s *Snapshot) NodeByNumber(n uint32) *Node {
	return first[*Node](s, tableNodes, byNumber, numberKey(n))
}

// Nodes returns all nodes by ID, including nodes that are down, but not the rows of regions.
func (s *Snapshot) Nodes() iter.Seq[*Node] {
	return func(yield func(*Node) bool) {
		for n := range s.allNodes() {
			if n.Remote == "" && !yield(n) {
				return
			}
		}
	}
}

// NodesNamed is like Nodes, for the nodes with a name.
func (s *Snapshot) NodesNamed(name string) []*Node {
	return slices.DeleteFunc(slices.Collect(scan[*Node](s, tableNodes, byName, nameKey(name))), func(n *Node) bool {
		return n.Name != name
	})
}

func (s *Snapshot) allNodes() iter.Seq[*Node] { return scan[*Node](s, tableNodes, byID, nil) }

// Backup returns the second valid attempt at a partition, or nil.
func (s *Snapshot) Backup(run sheaf.RunID, partition int) *Backup {
	return first[*Backup](s, tableBackups, byID, backupKey(run, uint32(partition)))
}

// Backups returns the backups of a run, by partition.
func (s *Snapshot) Backups(run sheaf.RunID) iter.Seq[*Backup] {
	return scan[*Backup](s, tableBackups, byID, nameKey(run))
}

// Tombstone returns the tombstone of a deleted run, or nil.
func (s *Snapshot) Tombstone(run sheaf.RunID) *Tombstone {
	return first[*Tombstone](s, tableTombstones, byID, nameKey(run))
}

// Tombstones returns all tombstones that were not reaped yet, by ID.
func (s *Snapshot) Tombstones() iter.Seq[*Tombstone] {
	return scan[*Tombstone](s, tableTombstones, byID, nil)
}

// NextDeadlineMs returns the earliest cluster time at which AdvanceTime would end a run; 0 if there is none.
func (s *Snapshot) NextDeadlineMs() int64 {
	var next int64
	for r := range s.LiveRuns() {
		if r.DeadlineMs > 0 && r.Stop == StopNone && (next == 0 || r.DeadlineMs < next) {
			next = r.DeadlineMs
		}
	}
	return next
}

func (s *Snapshot) watch(table string) <-chan struct{} {
	it, err := s.db.Txn(false).Get(table, byID+"_prefix", []byte(nil))
	must(err)
	return it.WatchCh()
}

func first[T any](s *Snapshot, table, index string, key []byte) T {
	row, err := s.db.Txn(false).First(table, index, key)
	must(err)
	t, _ := row.(T)
	return t
}

func scan[T any](s *Snapshot, table, index string, prefix []byte) iter.Seq[T] {
	return func(yield func(T) bool) {
		it, err := s.db.Txn(false).Get(table, index+"_prefix", prefix)
		must(err)
		for row := it.Next(); row != nil; row = it.Next() {
			if !yield(row.(T)) {
				return
			}
		}
	}
}

// must panics on errors of go-memdb, which only an invalid table or index name causes.
func must(err error) {
	if err != nil {
		panic("state: " + err.Error())
	}
}
