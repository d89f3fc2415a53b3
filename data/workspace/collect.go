package workspace

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/beneath"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/workdir"
)

// outDir is in the paths below the directory that has the {out} of `agent run`. All that a task puts there is a result, even a cache.
const outDir = "/" + workdir.ReservedPrefix + "out/"

// comparison finds what a task has changed in a tree.
type comparison struct {
	*Tree
	ctx     context.Context
	missing map[string]bool // entries that the task has found, and that the comparison has not met yet
	files   []changedFile
	changes sheaf.WorkspaceChanges

	impliedTime bool // the last of changes.DirTimes is that of a change of entries
}

type changedFile struct {
	path   string
	state  state
	linked bool // it has other names, through which it could change later
}

// Collect moves the new and changed files into the directory out, and writes [sheaf.WorkspaceChangesFile] there if there are other
// changes. After an error the tree must be removed.
func (t *Tree) Collect(ctx context.Context, out string) error {
	defer t.root.Forget()
	c := &comparison{Tree: t, ctx: ctx, missing: map[string]bool{}}
	if err := c.compare(); err != nil {
		return err
	}
	c.changes.Kept = c.keptPaths()
	if c.changes.Deleted == 0 {
		c.changes.FirstDeleted = t.firstKeptDeleted
	}
	c.changes.Deleted, t.keptDeleted = c.changes.Deleted+t.keptDeleted, 0
	c.omitImpliedTime()
	for _, p := range t.createdAbove() {
		c.changes.Above = []byte(p)
		if err := t.remove(p); err != nil {
			return err
		}
	}
	to, err := beneath.OpenRoot(out) // it belongs to the task's user, too
	if err != nil {
		return err
	}
	defer to.Close()
	for _, f := range c.files {
		if err := errors.Join(ctx.Err(), c.move(f, to.Create(f.path, dirMode))); err != nil {
			return fmt.Errorf("collect %q: %w", f.path, err)
		}
	}
	return writeChanges(&c.changes, to.At(sheaf.WorkspaceChangesFile))
}

// selectPaths returns the paths from which to compare, and sets missing to the known entries at and below them.
func (c *comparison) selectPaths() (map[string]bool, error) {
	paths, touched, complete := c.watcher.drain()
	unrestored := c.unrestored
	c.unrestored = map[string]bool{}
	for p := range paths {
		// If a directory itself has changed, the paths of other events may be wrong, or lead through a link.
		complete = complete && !c.isDir(p)
	}
	for p := range c.own {
		c.missing[p] = true
	}
	if !complete {
		for p := range c.placed {
			c.missing[p] = true
		}
		return map[string]bool{".": true}, nil
	}
	maps.Copy(paths, c.stale) // the partition's own entries have no watches
	maps.Copy(paths, unrestored)
	for p := range paths {
		if _, known := c.placed[p]; known {
			c.missing[p] = true
		}
	}
	return paths, c.compareDirs(touched, paths)
}

func (c *comparison) compare() error {
	paths, err := c.selectPaths()
	if err != nil {
		return err
	}
	for p := range paths {
		if _, err := c.visit(p); err != nil {
			return err
		}
	}
	parents := map[string]bool{}
	for p := range c.missing {
		parents[path.Dir(p)] = true
	}
	for p := range c.missing {
		if err := c.template.entries[p].checkShared(); err != nil {
			return err
		}
		if c.kept[p] {
			continue
		}
		if c.wasOnlyRead(p) {
			c.ignoreRead(p)
			continue
		}
		c.markStale(p)
		e, _ := c.lookup(p)
		if database := sheaf.JournalOf(p); database != "" && !e.isDir() &&
			slices.ContainsFunc(c.files, func(f changedFile) bool { return f.path == database }) {
			c.changes.Journals = append(c.changes.Journals, []byte(p))
		} else if (!e.isDir() || !parents[p] && !c.keptDirs[p]) && !strings.Contains("/"+p, "/"+workdir.ReservedPrefix) {
			// A directory counts only if it was empty.
			c.changes.Deleted++
			if c.changes.Deleted == 1 || p < string(c.changes.FirstDeleted) {
				c.changes.FirstDeleted = []byte(p)
			}
		}
	}
	return nil
}

// visit compares the entry at p and all below it. It reports whether there is one that counts.
func (c *comparison) visit(p string) (bool, error) {
	if c.kept[p] {
		return true, nil
	}
	st, err := c.at(p).Lstat()
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	now := newState(st)
	before, known := c.lookup(p)
	if now.isDir() {
		return c.visitDir(p, now, known && before.isDir())
	}
	o := c.template.entries[p]
	if err := o.checkShared(); err != nil {
		return false, err
	}
	if known && !before.isDir() {
		delete(c.missing, p)
		if _, own := c.own[p]; before.state == now || !own && o.shared && before.sameContent(now) {
			return true, nil
		}
	}
	if now.kind() == unix.S_IFREG && c.wasOnlyRead(p) {
		c.ignoreRead(p)
		return true, nil
	}
	if c.lasting && c.isIdleJournal(p) { // it stays with its database: the worker may still have it open, and write to it later
		if _, own := c.own[sheaf.JournalOf(p)]; own {
			c.markStale(p)
		}
		return true, nil
	}
	c.markStale(p)
	switch {
	case p == "." || p == sheaf.WorkspaceChangesFile:
		return false, sheaf.Invalid.Errorf("the task has written a file at %q, which is reserved", p).WithHint("choose another name")
	case now.kind() == unix.S_IFREG:
		if !known {
			now.mode &^= c.template.excessMode()
		}
		if now.mode&0o400 == 0 {
			c.changes.Unreadable = append(c.changes.Unreadable, sheaf.WorkspaceMode{Path: []byte(p), Mode: now.mode & 0o777})
		}
		now.mode |= 0o400
		if now.mode != st.Mode && (st.Nlink == 1 || st.Mode&0o400 == 0) { // others are copied
			if err := c.at(p).Chmod(now.mode & 0o777); err != nil {
				return false, err
			}
		}
		c.files = append(c.files, changedFile{p, now, st.Nlink > 1})
		if st.Nlink > 1 && (!known || before.inode != now.inode) {
			c.changes.HardLink = []byte(p)
		}
		if known && (before.inode != now.inode || before.identity != identify(c.at(p))) {
			c.changes.Replaced = append(c.changes.Replaced, []byte(p))
		}
	case now.kind() == unix.S_IFLNK:
		return true, c.addLink(p, now)
	default: // FIFOs and sockets have no content
		c.changes.Special = []byte(p)
		return false, nil
	}
	return true, nil
}

func (c *comparison) visitDir(p string, now state, known bool) (bool, error) {
	if err := c.ctx.Err(); err != nil {
		return false, err
	}
	if known {
		delete(c.missing, p)
	} else if c.markStale(p); sheaf.IsCache(path.Base(p)) && !strings.Contains("/"+p, outDir) {
		return false, nil
	} else if c.lasting && len(c.keptDirs)+len(c.newDirs) < maxKeptDirs && !strings.Contains("/"+p, "/"+workdir.ReservedPrefix) {
		c.newDirs = append(c.newDirs, newDir{p, now.mode})
	}
	if err := c.compareDir(p, now, known, true); err != nil {
		return false, err
	}
	if c.isDir(p) { // it may be a new one
		c.watcher.add(p, c.at(p), unix.S_IFDIR)
	}
	names, err := c.at(p).Names()
	if err != nil {
		return false, err
	}
	empty := true
	for _, name := range names {
		counts, err := c.visit(path.Join(p, name))
		if err != nil {
			return false, err
		}
		empty = empty && !counts
	}
	if empty && !known {
		c.changes.Dirs = append(c.changes.Dirs, []byte(p))
	}
	return true, nil
}

func (c *comparison) addLink(p string, now state) error {
	target, err := c.at(p).Readlink()
	if err != nil {
		return err
	}
	if path.IsAbs(target) {
		resolved, err := filepath.EvalSymlinks(c.dir)
		if err != nil {
			return err
		}
		roots := []string{resolved, c.dir, workdir.Mount} // as the task may see it
		if i := slices.IndexFunc(roots, func(root string) bool { return sheaf.PathWithin(path.Clean(target), root) }); i >= 0 {
			if target, err = filepath.Rel(path.Join(roots[i], path.Dir(p)), target); err != nil {
				return err
			}
		}
	}
	link := sheaf.WorkspaceLink{Path: []byte(p), Target: []byte(target)}
	if c.template.hasTimes {
		link.Modified = now.mtime
	}
	c.changes.Links = append(c.changes.Links, link)
	return nil
}

func (c *comparison) move(f changedFile, to beneath.Entry) error {
	if !f.linked {
		if err := c.at(f.path).Rename(to); !errors.Is(err, unix.EXDEV) {
			return err
		}
	}
	return copyFile(c.at(f.path), to, f.state.mode&0o777, f.state.mtime)
}

func writeChanges(changes *sheaf.WorkspaceChanges, to beneath.Entry) error {
	if len(changes.FirstDeleted)+len(changes.Dirs)+len(changes.Links)+len(changes.Replaced)+len(changes.DirModes)+len(changes.Kept)+
		len(changes.ChangedDirs)+len(changes.Journals)+len(changes.Above)+len(changes.Special)+len(changes.Unreadable)+
		len(changes.HardLink)+len(changes.DirTimes) == 0 {
		return nil
	}
	slices.SortFunc(changes.Dirs, bytes.Compare)
	slices.SortFunc(changes.Links, func(a, b sheaf.WorkspaceLink) int { return bytes.Compare(a.Path, b.Path) })
	slices.SortFunc(changes.Replaced, bytes.Compare)
	slices.SortFunc(changes.Journals, bytes.Compare)
	for _, list := range [][]sheaf.WorkspaceMode{changes.ChangedDirs, changes.DirModes, changes.Unreadable, changes.DirTimes} {
		slices.SortFunc(list, func(a, b sheaf.WorkspaceMode) int { return bytes.Compare(a.Path, b.Path) })
	}
	data, err := json.Marshal(changes)
	if err != nil {
		return err
	}
	f, err := to.OpenFile(unix.O_WRONLY|unix.O_CREAT|unix.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return errors.Join(err, f.Close())
}
