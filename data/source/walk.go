package source

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/sheaf-run/agent/sheaf"
)

// maxReadAhead limits the entries that are read but not listed yet, apart from the parent directories of the next one: a
// few MB.
const maxReadAhead = 1 << 16

// Several readers per CPU pay off even if all metadata is in memory, since a reader sometimes waits for the
// file system: a million files then take 0.85 of the time of one reader per CPU.
const (
	readersPerCPU = 4
	maxReaders    = 64 // each has a buffer
)

// walk lists a source in order. Several readers read the directories that come next, and the caller's goroutine
// passes the entries to yield. If the readers have reached their limit, the caller reads the next directory itself,
// so the walk always makes progress.
func walk(ctx context.Context, s *fileSource, scope Scope, yield func([]sheaf.Entry) error) error {
	w := &walker{source: s, descend: scope.Descend, stamp: scope.Stamp, yield: yield, scratch: make([]byte, direntBufferSize)}
	w.wake.L, w.skipClosed = &w.mu, scope.SkipClosed
	w.root, w.takesAnyway = newDirNode(scope.Below), scope.TakesAnyway
	if w.takesAnyway == nil {
		w.takesAnyway = func(_, target string) bool {
			return sheaf.PathWithin(path.Join("/", target), path.Join("/", scope.Below))
		}
	}
	w.unread = append(w.unread, w.root)

	var readers sync.WaitGroup
	for range min(maxReaders, readersPerCPU*runtime.GOMAXPROCS(0)) {
		readers.Go(w.runReader)
	}
	stop := context.AfterFunc(ctx, w.stop)
	err := w.emit(ctx, w.root)
	if err == nil {
		err = w.flush(ctx)
	}
	stop()
	w.stop()
	readers.Wait()
	return err
}

// dirNode is a directory to list.
type dirNode struct {
	path    string // relative to the root
	claimed atomic.Bool
	loaded  chan struct{} // closed when the following fields are set

	*dirListing
	err  error
	dirs []*dirNode // subdirectories to descend into, in the order of their items
}

func newDirNode(path string) *dirNode { return &dirNode{path: path, loaded: make(chan struct{})} }

type walker struct {
	source  *fileSource
	root    *dirNode
	descend func(string) bool
	stamp   func(string) bool
	yield   func([]sheaf.Entry) error
	scratch []byte // of the caller; each reader has its own

	skipClosed  bool
	takesAnyway func(link, target string) bool

	mu        sync.Mutex
	wake      sync.Cond  // signals work, free read-ahead capacity, or the stop
	unread    []*dirNode // directories to read, unclaimed when added; the next one is last
	readAhead int        // entries read whose listing has not begun
	stopped   bool

	batch []sheaf.Entry // this and the following fields belong to the caller
	paths []byte        // of the batch
	ends  []int         // end of each path in paths
	keys  []fileKey     // of each entry, if they are stamped
}

func (w *walker) stop() {
	w.mu.Lock()
	w.stopped = true
	w.mu.Unlock()
	w.wake.Broadcast()
}

// runReader is the loop of a reader, which ends when the walk stops.
func (w *walker) runReader() {
	scratch := make([]byte, direntBufferSize)
	for {
		w.mu.Lock()
		for !w.stopped && (len(w.unread) == 0 || w.readAhead > maxReadAhead) {
			w.wake.Wait()
		}
		if w.stopped {
			w.mu.Unlock()
			return
		}
		n := w.unread[len(w.unread)-1]
		w.unread = w.unread[:len(w.unread)-1]
		w.mu.Unlock()
		if n.claimed.CompareAndSwap(false, true) {
			w.load(n, scratch)
		}
	}
}

// load reads a claimed directory and queues its subdirectories.
func (w *walker) load(n *dirNode, scratch []byte) {
	defer close(n.loaded)
	n.dirListing, n.err = w.source.readAnyDir(n.path, scratch)
	if n != w.root && errors.Is(n.err, fs.ErrNotExist) {
		n.err, n.dirListing = nil, &dirListing{} // it vanished after its parent was read
	}
	if n.err != nil {
		if w.skipClosed && errors.Is(n.err, fs.ErrPermission) && w.source.IsClosed(n.path) {
			n.err = nil
		}
		n.dirListing = &dirListing{}
		return
	}
	n.dropAside()
	if leftOut := w.source.leftOut; len(leftOut) > 0 {
		n.items = slices.DeleteFunc(n.items, func(e dirEntry) bool {
			return slices.Contains(leftOut, joinPath(n.path, n.names[e.off:e.off+e.len]))
		})
	}
	for i := range n.items {
		if item := &n.items[i]; item.isLink {
			link := joinPath(n.path, n.name(i))
			if w.takesAnyway(link, w.source.LinkTarget(link)) {
				item.kind = sheaf.EntryDirLink
			}
		}
		if n.items[i].kind != sheaf.EntryDir {
			continue
		}
		var dir *dirNode
		if path := joinPath(n.path, n.name(i)); w.descend == nil || w.descend(path) {
			dir = newDirNode(path)
		}
		n.dirs = append(n.dirs, dir)
	}
	w.mu.Lock()
	w.readAhead += len(n.items)
	for i := len(n.dirs) - 1; i >= 0; i-- {
		if n.dirs[i] != nil {
			w.unread = append(w.unread, n.dirs[i])
		}
	}
	w.mu.Unlock()
	w.wake.Broadcast()
}

// emit lists the content of a directory. The content of a directory "a" sorts at "a/", after siblings such as "a-b"
// and "a.txt".
func (w *walker) emit(ctx context.Context, n *dirNode) error {
	if n.claimed.CompareAndSwap(false, true) {
		w.load(n, w.scratch)
	}
	select {
	case <-n.loaded:
	case <-ctx.Done():
	}
	if err := ctx.Err(); err != nil { // a canceled listing must stop even if the directory is ready
		return err
	}
	if n.err != nil {
		location := n.path
		if location == "" {
			location = w.source.realPath
		}
		return wrapFSError(fmt.Sprintf("list %s", strconv.Quote(location)), "", n.err)
	}
	w.mu.Lock()
	w.readAhead -= len(n.items)
	if w.readAhead <= maxReadAhead {
		w.wake.Broadcast()
	}
	w.mu.Unlock()

	type pending struct {
		name string
		dir  *dirNode
	}
	var deferred []pending // directories whose content comes later, the next one last
	dirs := n.dirs
	for i := range n.items {
		name := n.name(i)
		for len(deferred) > 0 && !sortsBeforeContent(name, deferred[len(deferred)-1].name) {
			next := deferred[len(deferred)-1].dir
			deferred = deferred[:len(deferred)-1]
			if err := w.emit(ctx, next); err != nil {
				return err
			}
		}
		if err := w.addEntry(ctx, n.path, name, &n.items[i].fileStat); err != nil {
			return err
		}
		if n.items[i].kind == sheaf.EntryDir {
			if dirs[0] != nil {
				deferred = append(deferred, pending{name, dirs[0]})
			}
			dirs = dirs[1:]
		}
	}
	n.dirs = nil // frees the listed entries
	for len(deferred) > 0 {
		next := deferred[len(deferred)-1].dir
		deferred = deferred[:len(deferred)-1]
		if err := w.emit(ctx, next); err != nil {
			return err
		}
	}
	return nil
}

// sortsBeforeContent reports whether name, which sorts after its sibling dir, sorts before dir+"/".
func sortsBeforeContent(name, dir string) bool {
	return len(name) > len(dir) && name[:len(dir)] == dir && name[len(dir)] < '/'
}

// addEntry adds an entry to the batch.
func (w *walker) addEntry(ctx context.Context, dir, name string, st *fileStat) error {
	if dir != "" {
		w.paths = append(append(w.paths, dir...), '/')
	}
	w.paths = append(w.paths, name...)
	w.ends = append(w.ends, len(w.paths))
	e := sheaf.Entry{Kind: st.kind, MayBeDir: st.kind == sheaf.EntryEscape && !st.isToFile}
	if st.kind == sheaf.EntryFile {
		e.Size, e.MTime = st.size, st.mtime
	} else if st.kind == sheaf.EntryDirLink {
		e.Link = w.source.LinkTarget(joinPath(dir, name))
	}
	w.batch = append(w.batch, e)
	if w.stamp != nil {
		w.keys = append(w.keys, st.fileKey)
	}
	if len(w.batch) < BatchEntries {
		return nil
	}
	return w.flush(ctx)
}

// flush passes the batch to yield. Its paths share one string.
func (w *walker) flush(ctx context.Context) error {
	if err := ctx.Err(); err != nil || len(w.batch) == 0 {
		return err
	}
	paths, from := string(w.paths), 0
	for i, end := range w.ends {
		w.batch[i].Path = paths[from:end]
		from = end
	}
	if w.stamp != nil {
		if err := w.source.stampAll(ctx, w.batch, w.keys, w.stamp); err != nil {
			return err
		}
		w.keys = w.keys[:0]
	}
	err := w.yield(w.batch)
	w.batch, w.paths, w.ends = w.batch[:0], w.paths[:0], w.ends[:0]
	return err
}
