package workspace

import (
	"context"
	"errors"
	"io/fs"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/beneath"
	"github.com/sheaf-run/agent/sheaf"
)

// maxKeptExamples is how many kept files each output names.
const maxKeptExamples = 3

// maxAddedDirs bounds the directories that each collection checks for keptPaths.
const maxAddedDirs = 32

// maxKeptDirs bounds the directories that a process keeps from its partitions, since it may create some for each.
const maxKeptDirs = 256

// newDir is a directory that a process has created for a partition.
type newDir struct {
	path string
	mode uint32
}

// keepNewDirs creates the new directories again, empty, unless they were in one that only their partition had.
func (t *Tree) keepNewDirs() error {
	dirs := t.newDirs
	t.newDirs = nil
	for _, d := range dirs {
		if _, known := t.placed[d.path]; known || !t.isDir(path.Dir(d.path)) {
			continue
		}
		if err := errors.Join(t.openDir(path.Dir(d.path)), t.at(d.path).Mkdir(dirMode), t.record(t.placed, d.path, true)); err != nil {
			return err
		}
		e := t.placed[d.path]
		e.mode = d.mode
		t.placed[d.path], t.keptDirs[d.path] = e, true
		t.watcher.add(d.path, t.at(d.path), e.kind())
	}
	return nil
}

// Keep makes the changes so far last as long as the tree, for a process that serves many partitions. The files that it has written or
// deleted are neither collected nor restored, whatever happens to them later. Directories remain, and new files in them are collected.
func (t *Tree) Keep(ctx context.Context) error {
	defer t.root.Forget()
	t.lasting = true
	for _, p := range t.createdAbove() {
		t.keptAbove[p] = true
	}
	t.watcher.opens, t.watcher.opened = true, nil
	found := map[string]bool{}
	err := beneath.Walk(t.dir, func(e beneath.Entry, _ fs.FileMode) error { // only the agent can write to the parent
		if err := ctx.Err(); err != nil {
			return err
		}
		st, err := e.Lstat()
		if err != nil {
			return err
		}
		p, now := path.Clean("./"+e.Path[len(t.dir):]), newState(st)
		before, known := t.lookup(p)
		_, own := t.own[p]
		o := t.template.entries[p]
		if now.isDir() && t.isDir(p) {
			t.watcher.add(p, e, now.kind()) // for FindOpen
		}
		found[p] = true
		switch {
		case now.isDir() && (t.kept[p] || !known && sheaf.IsCache(path.Base(p))):
			t.kept[p] = true
			return fs.SkipDir
		case now.isDir() && o == nil:
			if !known && len(t.addedDirs) < maxAddedDirs {
				t.addedDirs = append(t.addedDirs, p)
			}
			t.keptDirs[p], t.placed[p] = true, treeEntry{state: now}
			t.bytes -= t.own[p].bytes
			delete(t.own, p)
			delete(t.stale, p)
			t.watcher.add(p, e, now.kind())
		case own:
			t.markStale(p) // its directory no longer stands for it
		case t.isDir(p), t.kept[p], t.isIdleJournal(p), known && (before.state == now || o.shared && before.sameContent(now)):
		case now.kind() == unix.S_IFREG && t.wasOnlyRead(p):
			t.ignoreRead(p)
		default:
			t.kept[p] = true
			if len(t.keptExamples) < maxKeptExamples && !slices.ContainsFunc(strings.Split(p, "/"), sheaf.IsCache) {
				t.keptExamples = append(t.keptExamples, []byte(p))
			}
			if now.isDir() { // it has replaced a file
				return fs.SkipDir
			}
		}
		return o.checkShared()
	})
	t.keepDeletions(found)
	return err
}

// keepDeletions keeps and counts the entries that were not found. A directory counts only if it was empty.
func (t *Tree) keepDeletions(found map[string]bool) {
	parents := map[string]bool{}
	for p := range t.placed {
		parents[path.Dir(p)] = true
	}
	for p := range t.placed {
		if found[p] || t.kept[p] {
			continue
		}
		if t.wasOnlyRead(p) {
			t.ignoreRead(p)
			continue
		}
		t.kept[p] = true
		if parents[p] || t.template.entries[p] == nil {
			continue
		}
		t.keptDeleted++
		if t.firstKeptDeleted == nil || p < string(t.firstKeptDeleted) {
			t.firstKeptDeleted = []byte(p)
		}
	}
}

// keptPaths returns examples of what Keep has withheld: files, and directories to which the task has added nothing.
func (c *comparison) keptPaths() [][]byte {
	paths := slices.Clip(c.keptExamples)
	for _, p := range c.addedDirs {
		if names, err := c.at(p).Names(); err == nil && len(names) == 0 {
			paths = append(paths, []byte(p))
		}
	}
	return paths
}

// isDir reports whether p is a directory that outlasts the partition.
func (t *Tree) isDir(p string) bool { return t.template.isDir(p) || t.keptDirs[p] }
