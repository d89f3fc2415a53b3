package result

import (
	"io/fs"
	"os"
	"path"
	"slices"

	"github.com/sheaf-run/agent/sheaf/subpath"
)

// maxOpenDirs is enough for a directory, its staged twin, and the parents of both, at the depth of most results.
const maxOpenDirs = 16

// commitFS is the directory of a result. During a commit it keeps the last directories open, because the root would open every directory
// of a path again for each of the many calls that a file needs.
type commitFS struct {
	*os.Root
	// interrupt, if not nil, is called before each change of a name. An error stops the writer as a kill would.
	interrupt func() error

	isCommitting bool         // only then does one goroutine have it for itself
	open         []*directory // the latest last
}

// beginCommit returns the function that ends it.
func (f *commitFS) beginCommit() (end func()) {
	f.isCommitting = true
	return func() {
		f.closeBelow(".")
		f.isCommitting = false
	}
}

// dir returns an open directory.
func (f *commitFS) dir(name string) (d *directory, err error) {
	if i := slices.IndexFunc(f.open, func(d *directory) bool { return d.name == name }); i >= 0 {
		d = f.open[i]
		f.open = append(slices.Delete(f.open, i, i+1), d)
		return d, nil
	}
	parent, base := f.Root, name
	if path.Dir(name) != "." {
		parent, base = f.at(name)
	}
	if d, err = openDirectory(parent, base); err != nil {
		return nil, err
	}
	d.top, d.name = f.Root, name
	if f.open = append(f.open, d); len(f.open) > maxOpenDirs {
		f.open[0].close()
		f.open = slices.Delete(f.open, 0, 1)
	}
	return d, nil
}

// closeBelow closes the directories that a name has, because it is about to change.
func (f *commitFS) closeBelow(name string) {
	f.open = slices.DeleteFunc(f.open, func(d *directory) bool {
		isBelow := name == "." || subpath.Within(d.name, name)
		if isBelow {
			d.close()
		}
		return isBelow
	})
}

// at returns a directory, and the path of a name in it.
func (f *commitFS) at(name string) (*os.Root, string) {
	if f.isCommitting && path.Clean(name) == name {
		if d, err := f.dir(path.Dir(name)); err == nil { // otherwise the root reports the error
			return d.Root, path.Base(name)
		}
	}
	return f.Root, name
}

func (f *commitFS) step() error {
	if f.interrupt == nil {
		return nil
	}
	return f.interrupt()
}

func (f *commitFS) Lstat(name string) (fs.FileInfo, error) {
	dir, name := f.at(name)
	return dir.Lstat(name)
}

func (f *commitFS) OpenFile(name string, flag int, perm fs.FileMode) (*os.File, error) {
	dir, name := f.at(name)
	return dir.OpenFile(name, flag, perm)
}

func (f *commitFS) Rename(from, to string) error {
	if err := f.step(); err != nil {
		return err
	}
	if !f.isCommitting {
		return f.Root.Rename(from, to)
	}
	f.closeBelow(from)
	f.closeBelow(to)
	fromDir, fromErr := f.dir(path.Dir(from))
	toDir, toErr := f.dir(path.Dir(to))
	if fromErr != nil || toErr != nil || !slices.Contains(f.open, fromDir) { // a deep path may have displaced the first
		return f.Root.Rename(from, to)
	}
	return fromDir.move(path.Base(from), toDir, path.Base(to))
}

func (f *commitFS) Remove(name string) error {
	if err := f.step(); err != nil {
		return err
	}
	f.closeBelow(name)
	dir, name := f.at(name)
	return dir.Remove(name)
}
