package state

import (
	"iter"
	"slices"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

// Snapshot is the state after one entry of the log. It never changes.
type Snapshot struct {
	view
	journal   journal
	abandoned chan struct{}
}

// Index returns the raft index of the last entry applied, or of the entry that a transaction applies.
func (v *view) Index() uint64 { return v.meta.Index }

// TimeMs returns cluster time in Unix milliseconds.
func (v *view) TimeMs() int64 { return v.meta.TimeMs }

// Cluster returns the cluster's identity. Its ID is empty before Bootstrap.
func (v *view) Cluster() Cluster { return v.meta.Cluster }

// Level returns the level of the log; see package level.
func (v *view) Level() uint32 { return v.meta.Level }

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
func (v *view) Runs() iter.Seq[*Run] { return scan[*Run](v, tableRuns, byID, nil) }

// RunsWithPrefix returns the runs whose ID begins with prefix, by ID.
func (s *Snapshot) RunsWithPrefix(prefix string) iter.Seq[*Run] {
	return scan[*Run](s, tableRuns, byID, []byte(prefix))
}

// RunsOfJob returns the runs of a job, oldest first.
func (v *view) RunsOfJob(namespace, name string) iter.Seq[*Run] {
	return scan[*Run](v, tableRuns, byJob, jobKey(namespace, name))
}

// LatestRun returns the newest run of a job that belongs to this region, or nil.
func (v *view) LatestRun(namespace, name string) *Run {
	for r := range v.NewestRuns(namespace, name) {
		if r.Share == nil {
			return r
		}
	}
	return nil
}

// LatestWholeRun is like [view.LatestRun] without trials, at a level of the log. Earlier servers count the shares of other regions too.
func (v *view) LatestWholeRun(logLevel uint32, namespace, name string) *Run {
	for r := range v.NewestRuns(namespace, name) {
		if (r.Share == nil || logLevel < level.Shares) && !r.Job.Trial {
			return r
		}
	}
	return nil
}

// LiveRuns returns the unfinished runs, oldest first.
func (s *Snapshot) LiveRuns() iter.Seq[*Run] { return scan[*Run](s, tableRuns, byLive, nil) }

// Node returns the node with that ID, or nil.
func (v *view) Node(id sheaf.NodeID) *Node {
	return first[*Node](v, tableNodes, byID, nameKey(id))
}

// NodeByNumber returns the node with that number, or nil. Columns refer to nodes by number.
func (v *view) NodeByNumber(n uint32) *Node {
	return first[*Node](v, tableNodes, byNumber, numberKey(n))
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
func (v *view) NodesNamed(name string) []*Node {
	return slices.DeleteFunc(slices.Collect(scan[*Node](v, tableNodes, byName, nameKey(name))), func(n *Node) bool {
		return n.Name != name
	})
}

func (v *view) allNodes() iter.Seq[*Node] { return scan[*Node](v, tableNodes, byID, nil) }

// Backup returns the second valid attempt at a partition, or nil.
func (s *Snapshot) Backup(run sheaf.RunID, partition int) *Backup {
	return first[*Backup](s, tableBackups, byID, backupKey(run, uint32(partition)))
}

// Backups returns the backups of a run, by partition.
func (s *Snapshot) Backups(run sheaf.RunID) iter.Seq[*Backup] {
	return scan[*Backup](s, tableBackups, byID, nameKey(run))
}

// Tombstone returns the tombstone of a deleted run, or nil.
func (v *view) Tombstone(run sheaf.RunID) *Tombstone {
	return first[*Tombstone](v, tableTombstones, byID, nameKey(run))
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
