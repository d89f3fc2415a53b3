package setup

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/internal/filelock"
)

// Shrink removes unused environments until it has freed that many bytes, and returns how many it has freed.
func (s *Store) Shrink(bytes int64) (int64, error) {
	return s.evict(func(_, freed int64) bool { return freed < bytes })
}

// entry is an environment, or what a killed build has left.
type entry struct {
	home     string
	bytes    int64
	built    bool
	lastUsed time.Time
}

// evict removes the remains of builds. Then it removes unused environments, the least recently used first, while more returns true.
func (s *Store) evict(more func(total, freed int64) bool) (freed int64, err error) {
	files, err := os.ReadDir(s.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	var entries []entry
	var total int64
	for _, f := range files {
		key, isLock := strings.CutSuffix(f.Name(), lockSuffix)
		if !isLock {
			continue
		}
		if info, err := f.Info(); err == nil { // otherwise another agent has removed it
			home := filepath.Join(s.Dir, key)
			m, built := readMarker(home)
			entries = append(entries, entry{home: home, bytes: m.Bytes, built: built, lastUsed: info.ModTime()})
			total += m.Bytes
		}
	}
	slices.SortFunc(entries, func(a, b entry) int { return a.lastUsed.Compare(b.lastUsed) })
	for _, e := range entries {
		if s.inGrace(e.lastUsed) {
			continue
		}
		if e.built && !more(total-freed, freed) {
			continue
		}
		removed, removeErr := s.removeUnused(e)
		err = errors.Join(err, removeErr)
		if removed {
			freed += e.bytes
		}
	}
	return freed, err
}

func (s *Store) removeUnused(e entry) (bool, error) {
	lock, err := os.OpenFile(e.home+lockSuffix, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer func() { _ = lock.Close() }() // nothing was written
	if !tryLock(lock, filelock.Exclusive) {
		return false, nil
	}
	if _, built := readMarker(e.home); built && !e.built { // finished since the listing
		return false, nil
	}
	err = remove(e.home)
	return err == nil, err
}
