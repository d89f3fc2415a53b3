package deps

import (
	"maps"
	"path/filepath"
	"slices"
)

// Vanished has the files of some contents that no longer exist.
type Vanished struct {
	contents *Contents
	digests  map[uint64]bool
	paths    map[string]bool // with the directories above them
}

// FindVanished returns those files, as far as they were read.
func (c *Contents) FindVanished() *Vanished {
	c.mu.Lock()
	paths := slices.Collect(maps.Keys(c.files))
	c.mu.Unlock()
	v := &Vanished{contents: c, digests: map[uint64]bool{}, paths: map[string]bool{}}
	for _, path := range slices.DeleteFunc(paths, exists) {
		digest := c.find(path).digest
		if digest == 0 {
			continue
		}
		for v.digests[digest] = true; !v.paths[path]; path = contentKey(filepath.Dir(path)) {
			v.paths[path] = true
		}
	}
	return v
}

// Knows reports whether one of the files was at or below a path.
func (v *Vanished) Knows(path string) bool { return v.paths[contentKey(path)] }

// HadBytesOf reports whether one of them had the content of an observed file.
func (v *Vanished) HadBytesOf(path string) bool { return v.digests[v.contents.find(path).digest] }
