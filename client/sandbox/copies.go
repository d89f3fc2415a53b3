package sandbox

import (
	"hash/maphash"
	"io/fs"
	"path/filepath"

	"github.com/sheaf-run/agent/data/stage"
)

var stateSeed = maphash.MakeSeed()

// inputState returns a digest of the names, sizes and times of the staged files. It is never 0.
func inputState(mounts []stage.Mount) uint64 {
	var sum uint64
	for _, m := range mounts {
		if m.Target == ShardMount {
			continue
		}
		_ = filepath.WalkDir(m.Host, func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() {
				return nil //nolint:nilerr // what cannot be read is missing from the digest
			}
			if info, err := d.Info(); err == nil {
				sum += maphash.Comparable(stateSeed, fileState{path, info.Size(), info.ModTime().UnixNano()})
			}
			return nil
		})
	}
	return sum | 1
}

type fileState struct {
	path           string
	size, modified int64
}

// WroteToInputs reports whether the task has added or changed files in its inputs. Without mounts it can, because they are copies
// that belong to it. These files are deleted with the space.
func (s *Space) WroteToInputs() bool {
	return s.tree != nil && s.copies != 0 && inputState(s.tree.Mounts) != s.copies
}
