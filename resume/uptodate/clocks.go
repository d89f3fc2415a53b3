package uptodate

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/userfiles/deps"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// maxMeasuredRows is how many rows show which file systems a table names. Most values are no paths.
const maxMeasuredRows = 16

// measureClocks reads the clocks of the items' file systems, and of the files that the command names. Of an item whose clock cannot be
// read, it notes the state before its task.
func (r *run) measureClocks() {
	if !netfs.IsAnyMounted() {
		return
	}
	for path := range r.words.roles {
		measureClock(path)
	}
	r.unclocked = map[int]uint64{}
	for item := range r.plan.Items {
		isFile := r.plan.isFile(item)
		if !isFile && item >= maxMeasuredRows {
			continue
		}
		for _, path := range r.plan.Paths(item) {
			if !measureClock(path) && isFile {
				r.unclocked[item] = hashInodes(new(r.plan.statItem(item)))
			}
		}
	}
}

// measureClock reads the clock that dates a file, which may be a link, and reports whether it could.
func measureClock(path string) bool {
	if _, err := os.Readlink(strings.TrimRight(path, "/")); err == nil {
		path = cmp.Or(userfile.RealPath(path), path)
	}
	return netfs.Measure(filepath.Dir(path))
}

func hashInodes(files *stamp.Set) (sum uint64) {
	for _, f := range files.Files {
		sum = deps.Mix(sum, f.Inode)
	}
	return sum
}
