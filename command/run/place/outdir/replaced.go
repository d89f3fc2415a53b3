package outdir

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/run/place/move"
)

// replacedPrefix begins the name of a directory with the files that a run has replaced, and that may be the only copies.
const replacedPrefix = ".sheaf-replaced-"

// keepReplaced moves the files aside that the commit would replace with other content, if the task has consumed an item. Earlier tasks have
// then most likely consumed theirs.
func (c *commit) keepReplaced() error {
	if len(c.replaced) == 0 {
		return nil
	}
	d := c.dir
	if !d.KeepReplaced {
		d.rescuer.mu.Lock()
		gone, err := d.rescuer.goneItems(c.partition)
		d.rescuer.mu.Unlock()
		if len(gone) == 0 {
			return err
		}
	}
	dir := d.Path(replacedPrefix + strings.TrimPrefix(filepath.Base(d.staging), StagingPrefix))
	for _, name := range c.replaced {
		if sameContent(d.Path(name), join(c.root, name)) {
			continue
		}
		err := os.MkdirAll(join(dir, filepath.Dir(name)), 0o777)
		if err == nil {
			err = os.Rename(d.Path(name), join(dir, name))
		}
		if err != nil {
			return fmt.Errorf("keep the earlier %q: %w", d.Path(name), err)
		}
	}
	return nil
}

// sameContent reports whether two paths are regular files that are known to have the same content.
func sameContent(a, b string) bool {
	infoA, errA := os.Lstat(a)
	infoB, errB := os.Lstat(b)
	if errA != nil || errB != nil {
		return false
	}
	if !infoB.Mode().IsRegular() || infoA.Size() != infoB.Size() {
		return false
	}
	sum := move.Digest(a)
	return sum != "" && sum == move.Digest(b)
}

// Replaced returns the directories in which any run has kept files that it replaced.
func Replaced(dir string) []string {
	return slices.DeleteFunc(withPrefix(dir, replacedPrefix), func(path string) bool { return os.Remove(path) == nil }) // if it is empty
}
