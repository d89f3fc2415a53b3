package store

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"

	"github.com/sheaf-run/agent/sheaf"
)

// unsettledName is a file written at a clean shutdown. It lists the runs with unsettled data: unacked results, or outputs without a record.
// The next process checks only these, however many runs there are. It deletes the file after reading it, so that all runs are checked after
// a crash.
const unsettledName = "unsettled"

type unsettledFile struct {
	// Runs lists the unsettled runs. Changed is the modification time of the directory of all runs: it reveals that a
	// version without this file has used the store since.
	Runs    []sheaf.RunID `json:"runs"`
	Changed int64         `json:"changed"`
}

// SetUnsettled sets the runs that the next process must check; without a call, it checks all. Nothing may be written
// afterwards.
func (s *Store) SetUnsettled(runs []sheaf.RunID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nextUnsettled = append([]sheaf.RunID{}, runs...)
}

// Unsettled lists the runs that may have unacked results, or outputs without a record.
func (s *Store) Unsettled() ([]sheaf.RunID, error) {
	if s.unsettled == nil {
		return s.Runs()
	}
	return s.unsettled, nil
}

// CleanShutdown reports whether the previous process called SetUnsettled, and so had written all that it had read.
func (s *Store) CleanShutdown() bool { return s.unsettled != nil }

// manyUnsettled is the number of runs at which one sync of the file system, which may wait for other programs' writes, becomes
// cheaper than one sync per run.
const manyUnsettled = 100

// syncInherited makes the data of earlier processes durable if many runs will be opened, each of which would sync its own.
func (s *Store) syncInherited(runs int) error {
	if runs < manyUnsettled || s.syncer.syncfs == nil || s.disk.IsTemporary() {
		return nil
	}
	if err := s.disk.Do(func() error { return s.syncer.syncfs(s.lock) }); err != nil {
		return syncError{err}
	}
	s.inheritedSynced.Store(true)
	return nil
}

func (s *Store) runsChanged() (int64, error) {
	st, err := os.Stat(s.path("runs"))
	if err != nil {
		return 0, err
	}
	return st.ModTime().UnixNano(), nil
}

// readUnsettled reads the list of the previous process, if it is still valid.
func (s *Store) readUnsettled() error {
	b, err := os.ReadFile(s.path(unsettledName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var u unsettledFile
	if err == nil && json.Unmarshal(b, &u) == nil {
		if changed, err := s.runsChanged(); err == nil && changed == u.Changed {
			s.unsettled = append([]sheaf.RunID{}, u.Runs...)
		}
	}
	if err := os.Remove(s.path(unsettledName)); err != nil {
		return err
	}
	return s.disk.SyncDir(s.dir)
}

// writeUnsettled must be the last write of a process to the store.
func (s *Store) writeUnsettled() error {
	if s.nextUnsettled == nil || s.broken != nil {
		return nil
	}
	changed, err := s.runsChanged()
	if err != nil {
		return err
	}
	b, err := json.Marshal(unsettledFile{s.nextUnsettled, changed})
	if err != nil {
		return err
	}
	return s.replaceFile(s.path(unsettledName), b)
}
