package outdir

import (
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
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
	c.lost = nil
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
	if errA != nil || errB != nil || !infoB.Mode().IsRegular() || infoA.Size() != infoB.Size() {
		return false
	}
	sum := digest(a)
	return sum != "" && sum == digest(b)
}

// digest returns "" if the file cannot be read.
func digest(path string) string {
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer func() { _ = f.Close() }() // only read
	h := sha256.New()
	if _, err := io.Copy(h, f); err != nil {
		return ""
	}
	return string(h.Sum(nil))
}

// Replaced returns the directories in which any run has kept files that it replaced.
func Replaced(dir string) []string {
	return slices.DeleteFunc(withPrefix(dir, replacedPrefix), func(path string) bool { return os.Remove(path) == nil }) // if it is empty
}

// lostFiles counts the files that commits have replaced and not kept.
type lostFiles struct {
	mu    sync.Mutex
	count int
	first string // in the order of names
}

func (l *lostFiles) add(names []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, name := range names {
		if l.count++; l.count == 1 || name < l.first {
			l.first = name
		}
	}
}

// Lost returns how many files this run has replaced and not kept, except for those of IsResult, and the path of one. It may be called
// during a commit.
func (d *Dir) Lost() (count int, example string) {
	d.lost.mu.Lock()
	defer d.lost.mu.Unlock()
	return d.lost.count, d.Path(d.lost.first)
}

// LostLinks is Lost for symbolic links.
func (d *Dir) LostLinks() (count int, example string) {
	d.lostLinks.mu.Lock()
	defer d.lostLinks.mu.Unlock()
	return d.lostLinks.count, d.Path(d.lostLinks.first)
}
