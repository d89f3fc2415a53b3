package store

import (
	"fmt"
	"os"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestUnsettled checks that after a clean shutdown only unsettled runs are checked, and that all are checked after a
// crash or if a version without the list has used the store.
func TestUnsettled(t *testing.T) {
	dir := t.TempDir()
	open := func(want string) *Store {
		t.Helper()
		s, err := Open(dir, Options{})
		must(t, err)
		if ids, err := s.Unsettled(); err != nil || fmt.Sprint(ids) != want {
			t.Errorf("got unsettled runs %v, %v; want %s", ids, err, want)
		}
		return s
	}
	write := func(s *Store, ids ...sheaf.RunID) {
		t.Helper()
		for _, id := range ids {
			r, err := s.Run(id)
			must(t, err)
			must(t, r.Append(record(0, 1), nil))
		}
		must(t, s.Sync())
	}
	s := open("[]")
	write(s, "a", "b", "c")
	s.SetUnsettled([]sheaf.RunID{"b"})
	must(t, s.Close())

	s = open("[b]")
	n := 0
	must(t, s.Unacked(func(id sheaf.RunID, _ Record) error { n++; return nil }))
	if n != 1 {
		t.Errorf("got %d unacked results, want 1", n)
	}
	must(t, s.Close()) // without SetUnsettled, as after a crash

	s = open("[a b c]")
	s.SetUnsettled(nil)
	must(t, s.Close())
	must(t, os.Mkdir(dir+"/runs/d", 0o700)) // by an earlier version
	s = open("[a b c d]")
	s.SetUnsettled(nil)
	must(t, s.Close())
	must(t, open("[]").Close())
}

// TestManyRunsNeedOneSync: after a crash, the store synced the records of each run again, which took minutes with 20,000
// runs.
func TestManyRunsNeedOneSync(t *testing.T) {
	for _, c := range []struct{ runs, each, whole int }{{manyUnsettled - 1, manyUnsettled - 1, 0}, {manyUnsettled, 0, 1}} {
		dir := t.TempDir()
		s := open(t, dir)
		for i := range c.runs {
			r, err := s.Run(sheaf.RunID(fmt.Sprint("r", i)))
			must(t, err)
			must(t, r.Append(record(0, 1), nil))
		}
		must(t, s.Sync())
		crash(s)
		s = open(t, dir)
		fileSyncs, fsSyncs, found := 0, 0, 0
		s.fsync = func(*os.File) error { fileSyncs++; return nil }
		s.syncer.syncfs = func(*os.File) error { fsSyncs++; return nil }
		must(t, s.Unacked(func(sheaf.RunID, Record) error { found++; return nil }))
		if fileSyncs != c.each || fsSyncs != c.whole || found != c.runs {
			t.Errorf("%d runs: got %d syncs of files and %d of the file system; want %d and %d; %d records",
				c.runs, fileSyncs, fsSyncs, c.each, c.whole, found)
		}
	}
}
