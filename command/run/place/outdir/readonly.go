package outdir

import (
	"os"
	"path"

	"github.com/sheaf-run/agent/internal/deliver"
)

// ownerWrite is the permission that a move needs in its directory.
const ownerWrite = 0o200

// unlock makes read-only directories writable until restore is called, if the plain command would have succeeded.
func (c *commit) unlock() (restore func()) {
	var restores []func()
	settled := map[string]bool{".": true}
	for _, move := range c.moves {
		dir := path.Dir(move.Name)
		if settled[dir] {
			continue
		}
		info, err := os.Stat(c.dir.Path(dir))
		switch {
		case err != nil, info.Mode()&ownerWrite != 0:
			settled[dir] = true
		case c.needsNoPermission(move.Name):
			settled[dir] = true
			restores = append(restores, deliver.Unlock(c.dir.Path(dir)))
		}
	}
	return func() {
		for _, restore := range restores {
			restore()
		}
	}
}

// needsNoPermission reports whether the plain command would have written an output in a read-only directory: the task has made that
// directory read-only itself, as cp -a does, or has replaced a file that can be written.
func (c *commit) needsNoPermission(name string) bool {
	staged, err := os.Lstat(join(c.root, path.Dir(name)))
	if err == nil && staged.Mode()&ownerWrite == 0 {
		return true
	}
	old, err := os.Lstat(c.dir.Path(name))
	return err == nil && old.Mode().IsRegular() && old.Mode()&ownerWrite != 0
}
