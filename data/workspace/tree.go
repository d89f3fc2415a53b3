package workspace

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/beneath"
	"github.com/sheaf-run/agent/data/rmtree"
)

// clockTick returns more than the resolution of a file system's timestamps, given a change time in nanoseconds that it has set.
// Lustre has whole seconds, and FAT even ones.
func clockTick(ctime int64) time.Duration {
	if ctime%int64(time.Second) == 0 {
		return 2 * time.Second
	}
	return 20 * time.Millisecond
}

// Tree is a private copy of a template. Its methods must not be called concurrently.
type Tree struct {
	top      string // has dir at rootPath
	dir      string
	root     *beneath.Root // of top. Processes of the task's user may change the tree at any time
	template *Template
	watcher  *watcher
	placed   map[string]treeEntry // the template's entries
	own      map[string]treeEntry // the partition's entries, which hide those
	stale    map[string]bool      // paths that Reset restores or removes
	bytes    int64

	unsettled map[string]bool // see openDir

	databases, ownDatabases map[string]*database // of the template and of the partition
	unrestored              map[string]bool      // see ignoreRead

	// See Keep.
	kept, keptDirs, keptAbove map[string]bool
	keptExamples              [][]byte
	keptDeleted               int      // what the process has deleted, until a collection has counted it
	firstKeptDeleted          []byte   // which every collection names, because the output of any may be discarded
	addedDirs                 []string // those of keptDirs that the process has created
	lasting                   bool     // Keep was called
	newDirs                   []newDir // that Reset creates again, parents first
}

// treeEntry is an entry as the task finds it.
type treeEntry struct {
	state
	bytes    int64  // on disk
	identity string // of a private file
}

// New creates a tree in dir, which must not exist. After an error nothing is left of it.
func New(ctx context.Context, dir string, template *Template) (*Tree, error) {
	root := path.Join(dir, rootPath)
	if err := errors.Join(os.MkdirAll(path.Dir(root), dirMode), protect(dir, template.Owner)); err != nil {
		return nil, errors.Join(err, rmtree.Tree(dir))
	}
	top, err := beneath.OpenRoot(dir)
	if err != nil {
		return nil, errors.Join(err, rmtree.Tree(dir))
	}
	defer top.Forget()
	t := &Tree{top: dir, dir: root, root: top, keptAbove: map[string]bool{}, template: template, watcher: newWatcher(len(template.order)),
		placed: make(map[string]treeEntry, len(template.order)),
		own:    map[string]treeEntry{}, stale: map[string]bool{}, kept: map[string]bool{}, keptDirs: map[string]bool{},
		unsettled: map[string]bool{}, unrestored: map[string]bool{},
		databases: map[string]*database{}, ownDatabases: map[string]*database{}}
	for _, p := range template.order {
		if err := errors.Join(ctx.Err(), t.place(p)); err != nil {
			return nil, errors.Join(err, t.Remove())
		}
	}
	if err := t.settle(); err != nil {
		return nil, errors.Join(err, t.Remove())
	}
	t.watcher.drain() // no task has run yet
	return t, nil
}

// protect keeps the node's other users out of a tree, whose entries may be writable by all. Only the agent can write to dir.
func protect(dir string, owner uint32) error {
	if owner == 0 {
		return os.Chmod(dir, 0o700)
	}
	return errors.Join(os.Chown(dir, -1, int(owner)), os.Chmod(dir, 0o750))
}

// Dir returns the root of the tree.
func (t *Tree) Dir() string { return t.dir }

// Bytes returns the disk space of the tree before its task has started.
func (t *Tree) Bytes() int64 { return t.bytes }

// Remove deletes the tree.
func (t *Tree) Remove() error {
	t.watcher.close()
	t.root.Close()
	return rmtree.Tree(t.top)
}

// at returns an entry, which is valid until the next call.
func (t *Tree) at(p string) beneath.Entry { return t.root.At(path.Join(rootPath, p)) }

// remove deletes an entry with its content, if it exists.
func (t *Tree) remove(p string) error {
	if err := t.at(p).Do("remove", rmtree.At); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// place creates an entry of the template.
func (t *Tree) place(p string) error {
	o := t.template.entries[p]
	if err := o.create(t.at(p)); err != nil {
		return err
	}
	if err := t.record(t.placed, p, !o.shared); err != nil {
		return err
	}
	t.watcher.add(p, t.at(p), o.state.kind())
	return o.checkShared() // later changes cause events
}

// record stores the state of an entry. It gives a private file its permissions, and makes it so old that a write changes its time.
func (t *Tree) record(in map[string]treeEntry, p string, private bool) error {
	e := t.at(p)
	if owner := t.template.Owner; owner != 0 && private {
		if err := e.Chown(owner); err != nil {
			return err
		}
	}
	st, err := e.Lstat()
	if err != nil {
		return err
	}
	identity, tick := "", clockTick(st.Ctim.Nano())
	if private && st.Mode&unix.S_IFMT == unix.S_IFREG {
		identity = identify(e)
		mode := t.template.mode(p, st.Mode)
		chmod := st.Mode&0o7777 != mode
		recent := time.Since(time.Unix(st.Mtim.Unix())).Abs() < tick
		if recent {
			err = e.SetModTime(time.Now().Add(-tick).UnixNano())
		}
		if chmod {
			err = errors.Join(err, e.Chmod(mode))
		}
		if err == nil && (recent || chmod) {
			st, err = e.Lstat()
		}
		if err != nil {
			return err
		}
	}
	if st.Mode&unix.S_IFMT == unix.S_IFDIR {
		t.unsettled[p] = true
	}
	if st.Mode&unix.S_IFMT == unix.S_IFLNK { // a link that replaces it may get its inode
		if err := e.SetModTime(cmp.Or(t.template.listed[p].Modified, time.Now().Add(-tick).UnixNano())); err != nil {
			return err
		}
		if st, err = e.Lstat(); err != nil {
			return err
		}
	}
	t.bytes += st.Blocks*512 - in[p].bytes
	in[p] = treeEntry{newState(st), st.Blocks * 512, identity}
	return nil
}

// Add moves the content of a directory into the tree for one partition. It must be on the same file system.
func (t *Tree) Add(from string) error {
	defer t.root.Forget()
	if err := t.merge(from, "."); err != nil {
		return err
	}
	for p, e := range t.own {
		target := t.template.itemLinks[p]
		if target == "" || e.kind() != unix.S_IFREG {
			continue
		}
		if _, known := t.lookup(path.Join(path.Dir(p), target)); !known {
			continue
		}
		if err := errors.Join(t.remove(p), t.at(p).Symlink(target), t.record(t.own, p, true)); err != nil {
			return err
		}
	}
	t.noteOwnDatabases()
	return t.settle()
}

func (t *Tree) merge(from, dir string) error {
	entries, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	for _, e := range entries {
		p, host := path.Join(dir, e.Name()), path.Join(from, e.Name())
		switch {
		case e.IsDir():
			if p, err = t.ensureDir(p); err == nil {
				err = t.merge(host, p)
			}
		case t.isDir(p):
			err = kindConflict(p)
		default:
			delete(t.kept, p)
			t.markStale(p)
			if err = errors.Join(t.openDir(dir), beneath.Trusted(host).Rename(t.at(p))); err == nil {
				err = t.record(t.own, p, true)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Mkdir creates a directory and its parents for one partition. dir is clean, and within the tree.
func (t *Tree) Mkdir(dir string) error {
	defer t.root.Forget()
	if _, err := t.mkdir(dir); err != nil {
		return err
	}
	return t.settle()
}

func (t *Tree) mkdir(dir string) (string, error) {
	if t.isDir(dir) {
		return dir, nil
	}
	parent, err := t.mkdir(path.Dir(dir))
	if err != nil {
		return "", err
	}
	return t.ensureDir(path.Join(parent, path.Base(dir)))
}

// ensureDir creates a directory whose parent exists, and returns its path with links resolved.
func (t *Tree) ensureDir(p string) (string, error) {
	p = t.template.resolve(p)
	if e, known := t.lookup(p); known && e.isDir() {
		return p, nil
	} else if known {
		return "", kindConflict(p)
	}
	t.markStale(p)
	if err := errors.Join(t.openDir(path.Dir(p)), t.at(p).Mkdir(dirMode)); err != nil {
		return "", err
	}
	return p, t.record(t.own, p, true)
}

// lookup returns the entry that the task has found at p.
func (t *Tree) lookup(p string) (treeEntry, bool) {
	if e, ok := t.own[p]; ok {
		return e, true
	}
	e, ok := t.placed[p]
	return e, ok
}

// markStale has Reset restore or remove a path. Below a directory that the template lacks, that directory stands for it.
func (t *Tree) markStale(p string) {
	if t.isDir(path.Dir(p)) {
		t.stale[p] = true
	}
}

// Reset makes the tree equal to its template again, after [Tree.Collect] has succeeded or if no task has run. After an error the tree
// must be removed.
func (t *Tree) Reset() error {
	defer t.root.Forget()
	stale := slices.Sorted(maps.Keys(t.stale)) // parents first, except for the root
	if i := slices.Index(stale, "."); i > 0 {
		stale = slices.Insert(slices.Delete(stale, i, i+1), 0, ".")
	}
	for _, p := range stale {
		if t.keptDirs[p] { // a task has removed it
			delete(t.keptDirs, p)
			delete(t.placed, p)
		}
		if p != "." {
			if err := t.openDir(path.Dir(p)); err != nil {
				return err
			}
		}
		if err := t.remove(p); err != nil {
			return err
		}
		if t.template.entries[p] != nil {
			if err := t.place(p); err != nil {
				return err
			}
		}
	}
	for _, e := range t.own {
		t.bytes -= e.bytes
	}
	t.own, t.stale = map[string]treeEntry{}, map[string]bool{}
	clear(t.ownDatabases)
	return errors.Join(t.keepNewDirs(), t.settle())
}
