package workspace

import (
	"bytes"
	"encoding/binary"
	"errors"
	"path"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/beneath"
)

const (
	// maxScannedEntries is the size up to which comparing all entries costs too little to spend one of a user's 128 inotify instances.
	maxScannedEntries = 32
	// maxFileWatches bounds a tree's share of the user's watches. A directory's watch reports all changes of its files, except those
	// through a hard link elsewhere: only these need a watch on the file.
	maxFileWatches = 10_000

	watchedEvents = unix.IN_MODIFY | unix.IN_ATTRIB | unix.IN_CLOSE_WRITE | unix.IN_CREATE | unix.IN_DELETE | unix.IN_MOVE |
		unix.IN_DELETE_SELF | unix.IN_MOVE_SELF | unix.IN_DONT_FOLLOW
)

// watcher reports which paths of a tree may have changed.
type watcher struct {
	fd      int // -1 without inotify
	paths   map[int32]string
	watches map[string]int32
	buf     []byte

	changed  map[string]bool // since the last drain
	touched  map[string]bool // likewise, directories whose attributes have
	overflow bool            // likewise
	opens    bool            // new watches of directories report which files are opened
	opened   map[string]bool // nil if any file may have been
}

func newWatcher(entries int) *watcher {
	w := &watcher{fd: -1, changed: map[string]bool{}, touched: map[string]bool{}}
	if entries <= maxScannedEntries {
		return w
	}
	if fd, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC); err == nil {
		w.fd, w.paths, w.watches, w.buf = fd, map[int32]string{}, map[string]int32{}, make([]byte, 16<<10)
	}
	return w
}

// add watches an entry, in place of the one that had its path. If that fails, the watcher gives up.
func (w *watcher) add(p string, e beneath.Entry, kind uint32) {
	old, replaces := w.watches[p]
	if w.fd < 0 || kind == unix.S_IFLNK || kind == unix.S_IFREG && !replaces && len(w.watches) >= maxFileWatches {
		return
	}
	wd, events := 0, uint32(watchedEvents)
	if w.opens && kind == unix.S_IFDIR {
		events |= unix.IN_OPEN
	}
	err := e.Do("watch", func(dir int, name string) (err error) {
		if dir != unix.AT_FDCWD {
			name = beneath.ProcPath(dir) + "/" + name
		}
		wd, err = unix.InotifyAddWatch(w.fd, name, events)
		return err
	})
	if err != nil {
		w.close()
		return
	}
	if replaces && old != int32(wd) && w.paths[old] == p { // the task may have swapped two directories
		_, _ = unix.InotifyRmWatch(w.fd, uint32(old)) // fails if its file is deleted
		delete(w.paths, old)
	}
	w.paths[int32(wd)], w.watches[p] = p, int32(wd)
}

// drain returns the paths with events since the last call. touched has the directories with events that concern only their attributes.
// If complete is false, any path may have changed.
func (w *watcher) drain() (paths, touched map[string]bool, complete bool) {
	w.read()
	paths, touched, complete = w.changed, w.touched, w.fd >= 0 && !w.overflow
	w.changed, w.touched, w.overflow = map[string]bool{}, map[string]bool{}, false
	return paths, touched, complete
}

// read notes the events that have arrived.
func (w *watcher) read() {
	for w.fd >= 0 {
		n, err := unix.Read(w.fd, w.buf)
		if err != nil {
			if !errors.Is(err, unix.EAGAIN) {
				w.overflow, w.opened = true, nil
			}
			return
		}
		for b := w.buf[:n]; len(b) > 0; {
			wd, mask := int32(binary.NativeEndian.Uint32(b)), binary.NativeEndian.Uint32(b[4:])
			end := unix.SizeofInotifyEvent + int(binary.NativeEndian.Uint32(b[12:]))
			dir, known := w.paths[wd]
			switch p := path.Join(dir, string(bytes.TrimRight(b[unix.SizeofInotifyEvent:end], "\x00"))); {
			case mask&unix.IN_Q_OVERFLOW != 0:
				w.overflow, w.opened = true, nil
			case known && mask&^(unix.IN_ATTRIB|unix.IN_MODIFY) == unix.IN_ISDIR: // setting only the modification time counts as a write
				w.touched[p] = true
			case known && mask&unix.IN_OPEN == 0:
				w.changed[p] = true
			case known && w.opened != nil:
				w.opened[p] = true
			}
			b = b[end:]
		}
	}
}

func (w *watcher) close() {
	if w.fd >= 0 {
		_ = unix.Close(w.fd)
	}
	*w = watcher{fd: -1}
}
