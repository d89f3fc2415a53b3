package workspace

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// Changing the entries of a directory changes its time, and needs a permission that tasks may not have. So each operation on a tree opens
// the directories that it changes, and settles them at its end.

// openDir prepares a directory for a change of its entries.
func (t *Tree) openDir(p string) error {
	e, known := t.lookup(p)
	if !known || t.unsettled[p] {
		return nil
	}
	t.unsettled[p] = true
	if e.mode&0o200 != 0 || !e.isDir() {
		return nil
	}
	if err := t.at(p).Chmod(e.mode&0o777 | 0o700); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// settle gives the opened and the new directories the permissions and the time that tasks find.
func (t *Tree) settle() error {
	for p := range t.unsettled {
		if err := t.settleDir(p); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	t.unsettled = map[string]bool{}
	return nil
}

func (t *Tree) settleDir(p string) error {
	in := t.placed
	if _, own := t.own[p]; own {
		in = t.own
	}
	e := in[p]
	if !e.isDir() || t.kept[p] {
		return nil
	}
	mode, modified := t.template.mode(p, 0o777)|0o500, t.template.listed[p].Modified
	if t.keptDirs[p] {
		mode = e.mode&0o777 | 0o500
	}
	st, err := t.at(p).Lstat()
	if err == nil && st.Mode&0o7777 != mode {
		err = t.at(p).Chmod(mode)
	}
	if err == nil && modified != 0 && st.Mtim.Nano() != modified {
		if err = t.at(p).SetModTime(modified); err == nil {
			st, err = t.at(p).Lstat() // the file system may round it
		}
	}
	if err != nil {
		return err
	}
	e.mode, e.mtime = e.kind()|mode, st.Mtim.Nano()
	in[p] = e
	return nil
}

// compareDirs compares the attributes of the touched directories, and of those that contain the paths.
func (c *comparison) compareDirs(touched, paths map[string]bool) error {
	dirs := map[string]bool{} // whether to open it
	for p := range touched {
		dirs[p] = false
	}
	for p := range paths {
		dirs[path.Dir(p)] = true
	}
	depth := func(p string) int { return strings.Count(path.Join("/root", p), "/") }
	for _, p := range slices.SortedFunc(maps.Keys(dirs), func(a, b string) int { return cmp.Compare(depth(a), depth(b)) }) {
		if !c.isDir(p) || c.kept[p] {
			continue
		}
		st, err := c.at(p).Lstat()
		if err == nil && newState(st).isDir() {
			err = c.compareDir(p, newState(st), true, dirs[p])
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// compareDir notes the permissions and the time that a task has given a directory. If open, files can then be moved out of it.
func (c *comparison) compareDir(p string, now state, known, open bool) error {
	before, _ := c.lookup(p)
	entry := sheaf.WorkspaceMode{Path: []byte(p), Mode: now.mode & 0o777}
	if usual := 0o777 &^ c.template.umask; !known {
		entry.Mode &^= c.template.excessMode()
		if entry.Mode != usual {
			c.changes.DirModes = append(c.changes.DirModes, entry)
		}
	} else if entry.Mode != before.mode&0o777 {
		c.changes.ChangedDirs = append(c.changes.ChangedDirs, entry)
	}
	// A change of entries sets both times. It matters only if the task has found the user's time.
	implied := now.mtime == now.ctime
	if c.template.hasTimes && (!known || now.mtime != before.mtime && (!implied || c.template.listed[p].Modified != 0)) {
		c.changes.DirTimes = append(c.changes.DirTimes, sheaf.WorkspaceMode{Path: []byte(p), Modified: now.mtime})
		c.impliedTime = implied
	}
	if !open && now.mode == before.mode && now.mtime == before.mtime {
		return nil
	}
	if now.mode&0o700 != 0o700 {
		if err := c.at(p).Chmod(now.mode&0o777 | 0o700); err != nil {
			return err
		}
	} else if known && now.mode == before.mode && now.mtime == before.mtime {
		return nil
	}
	c.unsettled[p] = true
	return nil
}

// omitImpliedTime spares the usual task, which adds files to one directory, a list of changes. The files set that time when they arrive.
func (c *comparison) omitImpliedTime() {
	if times := c.changes.DirTimes; len(times) == 1 && c.impliedTime && slices.ContainsFunc(c.files, func(f changedFile) bool {
		_, known := c.lookup(f.path)
		return !known && path.Dir(f.path) == string(times[0].Path)
	}) {
		c.changes.DirTimes = nil
	}
}
