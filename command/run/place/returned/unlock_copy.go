package returned

import (
	"os"
	"path"
	"slices"

	"github.com/sheaf-run/agent/command/job/project"
)

// maxComparedFiles bounds the files that are read to find the original of a copy with another name.
const maxComparedFiles = 4

// UnlockCopy makes a returned file writable if it is a copy of one that was read-only only for the task.
func (r *Receiver) UnlockCopy(f *File) error {
	if f.Staged == "" || f.Mode&0o222 != 0 {
		return nil
	}
	if e, _ := r.tree.Entry(f.Path); isLockedForTask(e) { // as from sed -i; replace then keeps the user's mode
		f.Mode = r.tree.UsualMode(e.Mode)
		return os.Chmod(f.Staged, f.Mode)
	}
	info, err := os.Stat(f.Staged)
	if err != nil || !r.isCopyOfLocked(f, info.Size()) {
		return err
	}
	f.Mode |= 0o200
	return os.Chmod(f.Staged, info.Mode()|0o200)
}

func isLockedForTask(e project.Entry) bool { return e.Layer == project.Shared && e.Mode&0o200 != 0 }

func (r *Receiver) isCopyOfLocked(f *File, size int64) bool {
	if r.sharedBySize == nil {
		r.sharedBySize = map[int64][]string{}
		for p, e := range r.tree.Entries() {
			if isLockedForTask(e) {
				r.sharedBySize[e.Size] = append(r.sharedBySize[e.Size], p)
			}
		}
	}
	originals := r.sharedBySize[size]
	return slices.ContainsFunc(originals, func(p string) bool {
		if path.Base(p) == path.Base(f.Path) {
			return true
		}
		return len(originals) <= maxComparedFiles && f.equals(r.tree.Local(p))
	})
}
