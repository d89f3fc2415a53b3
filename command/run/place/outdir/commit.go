package outdir

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/internal/deliver"
	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/sheaf/workdir"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// commit is the plan for moving a partition's files.
type commit struct {
	dir        *Dir
	partition  int
	root       string      // its staging directory
	name       string      // of its {out}
	inspection *inspection // may be nil

	files      []string
	moves      []deliver.Change // files, and whole directories that the output directory does not have yet
	linkedOut  map[string]bool  // the replaced files that are behind a link which leaves the output directory
	leavesDirs bool             // the staging directory has directories, which may stay after the moves
}

// Commit moves everything that a partition has written into place, and returns the names of its files. name is its {out}. All
// paths are checked before the first is moved.
func (d *Dir) Commit(partition int, name string) (files []string, err error) {
	c := commit{dir: d, partition: partition, root: d.Staging(partition), name: name, linkedOut: map[string]bool{}}
	if c.inspection = d.takeInspection(partition); c.inspection != nil {
		c.root = c.inspection.root
	}
	defer func() {
		if err != nil {
			d.Discard(partition)
		} else {
			c.clear()
		}
	}()
	if _, err := c.scan("", true); err != nil {
		return nil, err
	}
	defer c.unlock()()
	unmarked, err := c.protect()
	if err != nil {
		return nil, err
	}
	for _, file := range c.files {
		d.Reserve(file, partition)
	}
	for group := range deliver.Groups(append(c.moves, c.journalsOfOthers()...), func(move deliver.Change) string { return move.Name }) {
		if err := d.files.Apply(group...); err != nil {
			return nil, fmt.Errorf("move output %q into place: %w", d.Path(group[0].Name), cmp.Or(errors.Unwrap(err), err))
		}
	}
	for _, name := range unmarked {
		d.Guard.OnlyCopies.Remove(name)
	}
	d.forgetTrace(partition)
	return c.files, d.CheckInPlace() // a purge may have taken files and left their directories
}

// scan plans the moves below a staged directory. exists means that the output directory has it too, so its entries move one by one.
// scan reports whether the directory has anything but the parents that Prepare created.
func (c *commit) scan(dir string, exists bool) (written bool, err error) {
	entries, err := c.readDir(dir)
	if dir == "" && errors.Is(err, fs.ErrNotExist) { // a task may remove its own directory
		err = c.dir.CheckInPlace()
	}
	if err != nil {
		return false, err
	}
	for _, e := range entries {
		name := path.Join(dir, e.Name())
		c.leavesDirs = c.leavesDirs || e.IsDir()
		if name == workdir.StateDir { // a copy from another directory must not replace the records and marks of this one
			c.leavesDirs = true
			continue
		}
		var seen, target fs.FileInfo // the latter stays nil for a link that a directory replaces
		if exists && e.IsDir() && c.isOutputLink(name) {
			seen = c.existing(name, false)
		} else if exists {
			seen = c.existing(name, e.IsDir())
			target = seen
		}
		keep := true
		switch {
		case target != nil && target.IsDir() && !e.IsDir():
			err = fmt.Errorf("output %q is a file, but a directory of that name exists", c.dir.Path(name))
		case target != nil && !target.IsDir() && e.IsDir():
			err = fmt.Errorf("output %q is a directory, but a file of that name exists", c.dir.Path(name))
		case e.IsDir():
			keep, err = c.scan(name, target != nil)
			isPrepared := strings.HasPrefix(c.name, name+"/")
			keep = keep || !isPrepared
		default:
			err = c.addFile(name, e.Type(), target != nil)
		}
		if err != nil {
			return false, err
		}
		isMerged := target != nil && e.IsDir() // its entries move instead
		if keep && exists && !isMerged {
			c.moves = append(c.moves, deliver.Change{Name: name, Staged: join(c.root, name), Seen: seen})
		}
		written = written || keep
	}
	return written, nil
}

// existing returns what the output directory has under a name, or nil. A link to a directory stands for it, unless a file replaces it.
func (c *commit) existing(name string, isDir bool) fs.FileInfo {
	stat := netfs.Lstat
	if isDir {
		stat = os.Stat
	}
	info, _ := stat(c.dir.Path(name)) // the rename reports errors
	return info
}

func (c *commit) addFile(name string, mode fs.FileMode, replaces bool) error {
	owner, taken := c.dir.Owner(name)
	if !taken && replaces { // a link to a directory may give the file a second name
		dir, base := filepath.Split(c.dir.Path(name))
		if alias, err := filepath.Rel(c.dir.realPath, filepath.Join(userfile.RealPath(dir), base)); err == nil {
			owner, taken = c.dir.Owner(filepath.ToSlash(alias))
			c.linkedOut[name] = !filepath.IsLocal(alias)
		}
	}
	if taken && owner != c.partition {
		return &ConflictError{Path: c.dir.Path(name), Owner: owner}
	}
	c.files = append(c.files, name)
	if mode&fs.ModeSymlink != 0 {
		return c.dir.rescuer.relink(filepath.Join(c.absRoot(), name))
	}
	return nil
}
