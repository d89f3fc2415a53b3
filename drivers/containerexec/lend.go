package containerexec

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf/subpath"
)

// A pooled container keeps the directories that it has mounted. For the time of a task, each takes the place and the content of one of the
// task's, by renames. So the client finds the task's files at their usual paths, and the container needs no permission to mount.

// errCannotLend is the error about a task that needs a container of its own.
var errCannotLend = errors.New("the directories cannot move")

// layout describes the mounts of a task. Tasks with the same key can use the same container.
type layout struct {
	key   string
	roots []root
}

// root is a directory that only this task uses, and that is not in another one.
type root struct {
	path string
	park string // a directory on its file system
	// pinned has the directories in it that are sources or mount points, or lead to those, by their relative paths. They must not move.
	pinned map[string]bool
}

// newLayout returns nil if the task's mounts cannot outlive it.
func newLayout(c *container) *layout {
	l, key := &layout{}, &strings.Builder{}
	fmt.Fprintf(key, "%s %q", c.Start.PoolKey(), c.task.Dir)
	for _, m := range c.mounts {
		isInner := slices.ContainsFunc(c.mounts, func(o *driverpb.Mount) bool {
			return o.GetExclusive() && o.GetSource() != m.GetSource() && subpath.Within(m.GetSource(), o.GetSource())
		})
		if i, _ := l.find(m.GetSource()); m.GetExclusive() && !isInner && i < 0 {
			r := root{path: m.GetSource(), park: c.Scratch, pinned: map[string]bool{}}
			if r.path == c.Tmp {
				r.park = filepath.Dir(c.Tmp)
			}
			l.roots = append(l.roots, r)
		}
	}
	for n, m := range c.mounts {
		var st unix.Stat_t
		if unix.Stat(m.GetSource(), &st) != nil {
			return nil
		}
		isDir := st.Mode&unix.S_IFMT == unix.S_IFDIR
		fmt.Fprintf(key, " %q %t", m.GetTarget(), m.GetReadOnly())
		switch i, rel := l.find(m.GetSource()); {
		case i < 0: // the container holds it, so no other file gets its number
			fmt.Fprintf(key, " %d:%d", st.Dev, st.Ino)
		case !isDir:
			return nil
		default:
			fmt.Fprintf(key, " %d/%q", i, rel)
			l.roots[i].pin(rel)
		}
		parent, point := findMount(c.mounts[:n], m.GetTarget())
		switch i, rel := l.find(point); {
		case parent == nil:
		case i >= 0 && isDir:
			l.roots[i].pin(rel)
		case i >= 0, !parent.GetReadOnly() && point != m.GetSource(): // its mount point may be deleted after the task
			return nil
		}
	}
	l.key = key.String()
	return l
}

// find returns the index of the root that has a path, or -1, and the path in it.
func (l *layout) find(path string) (index int, rel string) {
	for i, r := range l.roots {
		if subpath.Within(path, r.path) {
			return i, filepath.Clean("." + path[len(r.path):])
		}
	}
	return -1, ""
}

func (r root) pin(rel string) {
	for ; rel != "."; rel = filepath.Dir(rel) {
		r.pinned[rel] = true
	}
}

// dirs returns the root itself and its pinned directories, each before those in it.
func (r root) dirs() []string { return append([]string{"."}, slices.Sorted(maps.Keys(r.pinned))...) }

// keptDirs are the directories of a pooled container, one for each root.
type keptDirs struct {
	parks []string // each has the container's directory as "kept" while that is idle, and the task's as "own" otherwise
	// states has those of the kept directories when they were lent, in the order of [root.dirs].
	states [][]dirState
}

type dirState struct {
	inode      uint64
	mode       uint32
	attributes int // the length of the names of its extended ones
}

func statDir(path string) (dirState, error) {
	var st unix.Stat_t
	err := unix.Lstat(path, &st)
	attributes, _ := unix.Llistxattr(path, nil) // the file system may have none
	return dirState{st.Ino, st.Mode, attributes}, err
}

// lend puts the kept directories into the places of the task's. Call takeBack also after an error.
func (k *keptDirs) lend(l *layout) error {
	k.states = nil
	for i, r := range l.roots {
		if i == len(k.parks) {
			park, err := os.MkdirTemp(r.park, "pooled-")
			if err != nil {
				return errors.Join(errCannotLend, err)
			}
			k.parks = append(k.parks, park)
		}
		kept, own := filepath.Join(k.parks[i], "kept"), filepath.Join(k.parks[i], "own")
		if err := unix.Rename(r.path, own); err != nil { // it may be on another disk
			return errors.Join(errCannotLend, err)
		}
		states, err := r.fill(kept, own)
		if err == nil {
			err = unix.Rename(kept, r.path)
		}
		if err != nil {
			return fmt.Errorf("give %s to the container: %w", r.path, err)
		}
		k.states = append(k.states, states)
	}
	return nil
}

// fill gives the kept directory the content and the modes of the task's.
func (r root) fill(kept, own string) (states []dirState, _ error) {
	for _, rel := range r.dirs() {
		to := filepath.Join(kept, rel)
		state, err := statDir(to)
		if errors.Is(err, unix.ENOENT) {
			err = unix.Mkdir(to, 0o755)
			state, _ = statDir(to)
		}
		if model, missing := statDir(filepath.Join(own, rel)); err == nil && missing == nil {
			err = r.move(own, kept, rel)
			if err == nil && model.mode != state.mode {
				state.mode, err = model.mode, unix.Chmod(to, model.mode&^unix.S_IFMT)
			}
		}
		if err != nil {
			return nil, err
		}
		states = append(states, state)
	}
	return states, nil
}

// move moves the entries of one directory that are not pinned.
func (r root) move(fromRoot, toRoot, rel string) error {
	entries, err := os.ReadDir(filepath.Join(fromRoot, rel))
	for _, e := range entries {
		if name := filepath.Join(rel, e.Name()); err == nil && !r.pinned[name] {
			err = moveEntry(filepath.Join(fromRoot, name), filepath.Join(toRoot, name))
		}
	}
	return err
}

func moveEntry(from, to string) error {
	err := unix.Rename(from, to)
	if errors.Is(err, unix.ENOENT) { // only the container had that mount point
		if err = os.MkdirAll(filepath.Dir(to), 0o755); err == nil {
			err = unix.Rename(from, to)
		}
	}
	if !errors.Is(err, unix.EACCES) {
		return err
	}
	info, statErr := os.Lstat(from)
	if statErr != nil || !info.IsDir() {
		return err
	}
	// A directory moves only if it is writable.
	return cmp.Or(os.Chmod(from, info.Mode()|fs.FileMode(0o200)), unix.Rename(from, to), os.Chmod(to, info.Mode()))
}

// takeBack puts the task's directories back, with what the task has left. If the task has replaced or changed a kept one, that stays in
// its place instead, and the container is of no further use.
func (k *keptDirs) takeBack(l *layout) (isReusable bool, err error) {
	isReusable = true
	for i, states := range k.states {
		r, dirs := l.roots[i], l.roots[i].dirs()
		isIntact := slices.EqualFunc(dirs, states, func(rel string, before dirState) bool {
			now, err := statDir(filepath.Join(r.path, rel))
			return err == nil && now == before
		})
		kept, own := filepath.Join(k.parks[i], "kept"), filepath.Join(k.parks[i], "own")
		if !isIntact || unix.Rename(r.path, kept) != nil {
			isReusable = false
			continue
		}
		for _, rel := range dirs {
			err = errors.Join(err, r.move(kept, own, rel))
		}
		err = errors.Join(err, unix.Rename(own, r.path))
	}
	k.states = nil
	return isReusable && err == nil, err
}

func (k *keptDirs) remove() {
	for _, park := range k.parks {
		_ = rmtree.Tree(park) // otherwise it goes with the driver
	}
}
