package workspace

import (
	"path"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/beneath"
	"github.com/sheaf-run/agent/data/inotify"
)

// maxFileWatches bounds a tree's share of the user's watches. A directory's watch reports all changes of its files, except those
// through a hard link elsewhere: only these need a watch on the file.
const maxFileWatches = 10_000

// watcher reports which paths of a tree may have changed.
type watcher struct {
	events  *inotify.Instance // nil if all entries are compared instead
	paths   map[int32]string
	watches map[string]int32

	changed  map[string]bool // since the last drain
	touched  map[string]bool // likewise, directories whose attributes have
	overflow bool            // likewise
	opens    bool            // new watches of directories report which files are opened
	opened   map[string]bool // nil if any file may have been
}

func newWatcher(entries int) *watcher {
	return &watcher{events: inotify.New(entries), paths: map[int32]string{}, watches: map[string]int32{},
		changed: map[string]bool{}, touched: map[string]bool{}}
}

// add watches an entry, in place of the one that had its path. If that fails, the watcher gives up.
func (w *watcher) add(p string, e beneath.Entry, kind uint32) {
	old, replaces := w.watches[p]
	overLimit := kind == unix.S_IFREG && !replaces && len(w.watches) >= maxFileWatches
	if w.events == nil || kind == unix.S_IFLNK || overLimit {
		return
	}
	wd, events := int32(0), uint32(inotify.Changes|unix.IN_DONT_FOLLOW)
	if w.opens && kind == unix.S_IFDIR {
		events |= unix.IN_OPEN
	}
	err := e.Do("watch", func(dir int, name string) (err error) {
		if dir != unix.AT_FDCWD {
			name = beneath.ProcPath(dir) + "/" + name
		}
		wd, err = w.events.Add(name, events)
		return err
	})
	if err != nil {
		w.close()
		return
	}
	if replaces && old != wd && w.paths[old] == p { // the task may have swapped two directories
		w.events.Remove(old)
		delete(w.paths, old)
	}
	w.paths[wd], w.watches[p] = p, wd
}

// drain returns the paths with events since the last call. touched has the directories with events that concern only their attributes.
// If complete is false, any path may have changed.
func (w *watcher) drain() (paths, touched map[string]bool, complete bool) {
	w.read()
	paths, touched, complete = w.changed, w.touched, w.events != nil && !w.overflow
	w.changed, w.touched, w.overflow = map[string]bool{}, map[string]bool{}, false
	return paths, touched, complete
}

// read notes the events that have arrived.
func (w *watcher) read() {
	if w.events != nil && !w.events.Read(w.note) {
		w.overflow, w.opened = true, nil
	}
}

func (w *watcher) note(e inotify.Event) {
	dir, known := w.paths[e.Watch]
	switch p := path.Join(dir, e.Name); {
	case !known:
	case e.Mask&^(unix.IN_ATTRIB|unix.IN_MODIFY) == unix.IN_ISDIR: // setting only the modification time counts as a write
		w.touched[p] = true
	case e.Mask&unix.IN_OPEN == 0:
		w.changed[p] = true
	case w.opened != nil:
		w.opened[p] = true
	}
}

func (w *watcher) close() {
	w.events.Close()
	*w = watcher{}
}
