package state

// lastChange records the last change of something. A caller that waits for a change of one namespace's runs is not woken by other entries,
// and gets an index that only advances with such a change. It is not part of the state: snapshots do not hold it.
type lastChange struct {
	Key   string
	Index uint64
}

// Keys of lastChange. The runs of a namespace have the key touchedRuns followed by its name.
const (
	touchedSince = "since" // where this server's record of the other keys begins
	touchedRuns  = "runs/"
	touchedNodes = "nodes"
)

// AllNamespaces selects runs of any namespace.
const AllNamespaces = "*"

func (t *Txn) touch(key string) {
	must(t.mem.Insert(tableTouched, &lastChange{key, t.meta.Index}))
}

// touchRun records that a run was added, changed or deleted.
func (t *Txn) touchRun(r *Run) {
	t.journal.add(r)
	t.touch(touchedRuns + r.Job.Namespace)
	t.touch(touchedRuns + AllNamespaces)
}

// WatchRunsOf returns the index of the last change of a namespace's runs, or of any run for [AllNamespaces], and a
// channel that is closed at the next change. The channel may also be closed without one.
func (s *Snapshot) WatchRunsOf(namespace string) (index uint64, changed <-chan struct{}) {
	return s.watchTouched(touchedRuns + namespace)
}

// WatchNodeTable returns the index of the last change of any node, and a channel that is closed at the next change.
func (s *Snapshot) WatchNodeTable() (index uint64, changed <-chan struct{}) {
	return s.watchTouched(touchedNodes)
}

func (s *Snapshot) watchTouched(key string) (uint64, <-chan struct{}) {
	ch, row, err := s.db.Txn(false).FirstWatch(tableTouched, byID, nameKey(key))
	must(err)
	if x, ok := row.(*lastChange); ok {
		return x.Index, ch
	}
	return s.LoadIndex(), ch
}

// LoadIndex returns the index at which this server loaded the state. It does not know when earlier changes were made.
func (s *Snapshot) LoadIndex() uint64 {
	return first[*lastChange](s, tableTouched, byID, nameKey(touchedSince)).Index
}
