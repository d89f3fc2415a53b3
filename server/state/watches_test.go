package state

import (
	"fmt"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

func isClosed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}

// TestWatchersIgnoreUnrelatedChanges: 10,000 callers wait for a run, a namespace or the nodes. None wakes while a
// run of another namespace changes a hundred times, and all wake when their own changes.
func TestWatchersIgnoreUnrelatedChanges(t *testing.T) {
	s := New(new(MemoryChunks))
	index := uint64(0)
	change := func(do func(*Txn)) {
		index++
		x := s.Begin(index, 0)
		do(x)
		x.Commit()
	}
	insert := func(id sheaf.RunID, namespace string) {
		change(func(x *Txn) {
			x.InsertRun(&Run{ID: id, Job: &sheaf.Job{Name: "job", Namespace: namespace}, Status: sheaf.RunRunning})
		})
	}
	for i := range 100 { // siblings in the radix trees
		insert(sheaf.RunID(fmt.Sprintf("mine-%d", i)), fmt.Sprintf("ns-%d", i))
	}
	insert("mine", "mine")
	insert("other", "other")
	change(func(x *Txn) { x.PutNode(&Node{Node: sheaf.Node{ID: "n"}}) })

	var runs, namespaces, nodes []<-chan struct{}
	for range 10_000 {
		_, run := s.Snapshot().WatchRun("mine")
		_, namespace := s.Snapshot().WatchRunsOf("mine")
		_, node := s.Snapshot().WatchNodeTable()
		runs, namespaces, nodes = append(runs, run), append(namespaces, namespace), append(nodes, node)
	}
	before, _ := s.Snapshot().WatchRunsOf("mine")
	woken := func(all []<-chan struct{}) (n int) {
		for _, ch := range all {
			if isClosed(ch) {
				n++
			}
		}
		return n
	}
	for range 100 {
		change(func(x *Txn) { x.Run("other").Change().Error = fmt.Sprint(index) })
	}
	if a, b, c := woken(runs), woken(namespaces), woken(nodes); a+b+c != 0 {
		t.Errorf("unrelated change: got %d run, %d namespace and %d node watchers woken, want none", a, b, c)
	}
	if after, _ := s.Snapshot().WatchRunsOf("mine"); after != before {
		t.Errorf("unrelated change: got namespace index %d, want %d", after, before)
	}
	if all, _ := s.Snapshot().WatchRunsOf(AllNamespaces); all != index {
		t.Errorf("all namespaces: got index %d, want %d", all, index)
	}
	change(func(x *Txn) { x.Run("mine").Change().Error = "x" })
	if a, b, c := woken(runs), woken(namespaces), woken(nodes); a != len(runs) || b != len(namespaces) || c != 0 {
		t.Errorf("got %d run, %d namespace and %d node watchers woken, want all but the node watchers (%d each)", a, b, c, len(runs))
	}
	_, deleted := s.Snapshot().WatchRunsOf("mine")
	change(func(x *Txn) { x.DeleteRun(x.Run("mine"), &Tombstone{Run: "mine"}) })
	if after, _ := s.Snapshot().WatchRunsOf("mine"); !isClosed(deleted) || after != index {
		t.Errorf("deleted run: got closed = %v and index %d, want true and %d", isClosed(deleted), after, index)
	}
}

// TestWatchIndexAfterRestore: after a restore, keys that nothing has touched since have the snapshot's index.
func TestWatchIndexAfterRestore(t *testing.T) {
	s := New(new(MemoryChunks))
	if index, _ := s.Snapshot().WatchRunsOf("x"); index == 0 {
		t.Error("got index 0, want a positive one to wait on")
	}
	s.reset(newDB(), meta{Index: 77})
	if index, _ := s.Snapshot().WatchRunsOf("x"); index != 77 {
		t.Errorf("got index %d, want 77", index)
	}
}
