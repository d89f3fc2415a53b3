package workspace

import (
	"cmp"
	"context"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// maxKeptExamples is how many kept files each output names.
const maxKeptExamples = 3

// Keep makes the changes so far last as long as the tree, for a process that serves many partitions. The files that it has written or
// deleted are neither collected nor restored, whatever happens to them later. Directories remain, and new files in them are collected.
func (t *Tree) Keep(ctx context.Context) error {
	for _, p := range t.createdAbove() {
		t.keptAbove[p] = true
	}
	found := map[string]bool{}
	err := filepath.WalkDir(t.dir, func(host string, _ fs.DirEntry, err error) error {
		if err != nil || ctx.Err() != nil {
			return cmp.Or(err, ctx.Err())
		}
		st, err := lstat(host)
		if err != nil {
			return err
		}
		p, now := path.Clean("./"+host[len(t.dir):]), newState(st)
		before, known := t.lookup(p)
		_, own := t.own[p]
		o := t.template.entries[p]
		switch found[p] = true; {
		case now.isDir() && (t.kept[p] || !known && sheaf.IsCache(path.Base(p))):
			t.kept[p] = true
			return fs.SkipDir
		case now.isDir() && o == nil:
			t.keptDirs[p], t.placed[p] = true, treeEntry{state: now}
			t.bytes -= t.own[p].bytes
			delete(t.own, p)
			delete(t.stale, p)
			t.watcher.add(p, host, now.kind())
		case own:
			t.markStale(p) // its directory no longer stands for it
		case t.isDir(p), t.kept[p], known && (before.state == now || o.shared && before.sameContent(now)):
		default:
			t.kept[p] = true
			if len(t.keptExamples) < maxKeptExamples && !slices.ContainsFunc(strings.Split(p, "/"), sheaf.IsCache) {
				t.keptExamples = append(t.keptExamples, []byte(p))
			}
			if now.isDir() { // it has replaced a file
				return fs.SkipDir
			}
		}
		return o.checkShared(p)
	})
	for p := range t.placed {
		if !found[p] {
			t.kept[p] = true
		}
	}
	return err
}

// isDir reports whether p is a directory that outlasts the partition.
func (t *Tree) isDir(p string) bool { return t.template.isDir(p) || t.keptDirs[p] }
