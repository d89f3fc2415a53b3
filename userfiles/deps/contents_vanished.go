package deps

import (
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/internal/netfs"
)

// Vanished has the files of some contents that no longer exist, or have been replaced.
type Vanished struct {
	contents *Contents
	digests  map[uint64]bool
	sizes    map[int64]bool  // of those that were not read
	paths    map[string]bool // that are gone, with the directories above them
}

// FindVanished returns those files.
func (c *Contents) FindVanished() *Vanished {
	c.mu.Lock()
	paths := slices.Collect(maps.Keys(c.files))
	c.mu.Unlock()
	v := &Vanished{contents: c, digests: map[uint64]bool{}, sizes: map[int64]bool{}, paths: map[string]bool{}}
	for _, path := range paths {
		e := c.find(path)
		if e.previous != nil {
			v.add(e.previous)
		}
		info, err := netfs.Lstat(path)
		if err != nil || info.Mode().IsRegular() && e.actual != 0 && Version(info) != e.actual {
			v.add(&e)
		}
		for ; errors.Is(err, fs.ErrNotExist) && !v.paths[path]; path = contentKey(filepath.Dir(path)) {
			v.paths[path] = true
		}
	}
	return v
}

func (v *Vanished) add(e *content) {
	if e.digest == 0 {
		v.sizes[e.recorded.size] = true
	} else {
		v.digests[e.digest] = true
	}
}

// Knows reports whether one of the files was at or below a path.
func (v *Vanished) Knows(path string) bool { return v.paths[contentKey(path)] }

// HadBytesOf reports whether one of them may have had the content of an observed file.
func (v *Vanished) HadBytesOf(path string) bool {
	e := v.contents.find(path)
	return v.digests[e.digest] || v.sizes[e.recorded.size]
}
