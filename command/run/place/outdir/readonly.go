package outdir

import (
	"io/fs"
	"os"
	"path"
)

// ownerWrite is the permission that a move needs in its directory.
const ownerWrite = 0o200

// unlock makes read-only directories writable until restore is called, if the plain command would have succeeded: the task has made its own
// directory read-only, as cp -a does, or has replaced a file that can be written.
func (c *commit) unlock() (restore func()) {
	modes, settled := map[string]fs.FileMode{}, map[string]bool{".": true}
	for _, move := range c.moves {
		dir := path.Dir(move)
		if settled[dir] {
			continue
		}
		info, err := os.Stat(c.dir.Path(dir))
		if err != nil || info.Mode()&ownerWrite != 0 {
			settled[dir] = true
			continue
		}
		staged, stagedErr := os.Lstat(join(c.root, dir))
		old, oldErr := os.Lstat(c.dir.Path(move))
		if stagedErr == nil && staged.Mode()&ownerWrite == 0 || oldErr == nil && old.Mode().IsRegular() && old.Mode()&ownerWrite != 0 {
			settled[dir] = true
			if os.Chmod(c.dir.Path(dir), info.Mode()|ownerWrite) == nil { // otherwise the move fails
				modes[dir] = info.Mode()
			}
		}
	}
	return func() {
		for dir, mode := range modes {
			_ = os.Chmod(c.dir.Path(dir), mode) // it has just worked
		}
	}
}
