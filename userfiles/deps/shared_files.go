package deps

import (
	"maps"
	"slices"

	"github.com/zeebo/xxh3"
)

// SharedReads finds the files that tasks both read and share as writers. No trace shows what the user does to those between runs. The zero
// value is empty.
type SharedReads struct {
	read, updated map[uint64]bool // by the hashes of paths
	shared        map[string]bool
}

// Add adds the accesses of a task, or a set.
func (s *SharedReads) Add(list []Access) {
	if s.read == nil {
		s.read, s.updated, s.shared = map[uint64]bool{}, map[uint64]bool{}, map[string]bool{}
	}
	for _, a := range list {
		if !a.Stamp.Kind.IsFile() {
			continue
		}
		hash := xxh3.HashString(a.Path)
		if a.Use&Opened != 0 && !a.IsFromNothing() {
			s.read[hash] = true
		}
		if change := a.change(); change == ChangedByMany || change == ChangedByOne && s.updated[hash] {
			s.shared[a.Path] = true
		} else if change == ChangedByOne {
			s.updated[hash] = true
		}
	}
}

// IsRead reports whether a task has read what a file had before it.
func (s *SharedReads) IsRead(path string) bool { return s.read[xxh3.HashString(path)] }

// List returns the sorted paths of those that the user knows.
func (s *SharedReads) List(scope *Scope) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s.shared)), func(path string) bool {
		return !s.IsRead(path) || !scope.IsWorthWarning(path)
	})
}
