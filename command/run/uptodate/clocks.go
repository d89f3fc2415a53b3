package uptodate

import (
	"path/filepath"

	"github.com/sheaf-run/agent/command/run/stamp"
	"github.com/sheaf-run/agent/internal/deps"
	"github.com/sheaf-run/agent/internal/netfs"
)

// maxMeasuredRows is how many rows show which file systems a table names. Most values are no paths.
const maxMeasuredRows = 16

// measureClocks reads the clocks of the items' file systems, and of the files that the command names. Of an item whose clock cannot be
// read, it notes the state before its task.
func (r *run) measureClocks() {
	for path := range r.words.roles {
		netfs.Measure(filepath.Dir(path))
	}
	r.unclocked = map[int]uint64{}
	for item := range r.plan.Items {
		isFile := r.plan.isFile(item)
		if !isFile && item >= maxMeasuredRows {
			continue
		}
		for _, path := range r.plan.Paths(item) {
			if !netfs.Measure(filepath.Dir(path)) && isFile {
				r.unclocked[item] = hashInodes(new(r.plan.statItem(item)))
			}
		}
	}
}

func hashInodes(files *stamp.Set) (sum uint64) {
	for _, f := range files.Files {
		sum = deps.Mix(sum, f.Inode)
	}
	return sum
}
