package stage

import (
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"sync"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/data/inotify"
	"github.com/sheaf-run/agent/internal/inode"
	"github.com/sheaf-run/agent/sheaf"
)

// rescanFactor limits the time that a watch with inotify spends on comparing all entries to 2%. It must do so from time to time,
// because inotify misses writes from other machines.
const rescanFactor = 50

// Watch detects changes to mounts that many executions share. Its methods may be called concurrently.
type Watch struct {
	origin  *Watch // of the files to which the mounts have hard links, or nil
	mounts  []Mount
	entries map[string]entryState // by path in the tree

	mu       sync.Mutex
	contents map[string]content // of writable copies, by path in the tree; nil for other mounts
	events   *inotify.Instance  // nil if each check scans
	nextScan time.Time
	changed  error
}

// entryState is the state of a watched file. For a directory only the type is set.
type entryState struct {
	mode fs.FileMode
	fileState
}

// content finds a write that has kept a file's size and time, as cp -p may. A change time alone proves none: a new link sets it too.
type content struct {
	changeTime int64
	hash       uint64
}

// NewWatch records the state of mounts. areWritable says that they are copies to which tasks can write. Call Close when done.
func NewWatch(mounts []Mount, areWritable bool) (*Watch, error) {
	w := &Watch{mounts: mounts, entries: map[string]entryState{}}
	if areWritable {
		w.contents = map[string]content{}
	}
	var dirs []string
	err := w.scan(func(host, treePath string, state entryState) error {
		w.entries[treePath] = state
		if state.mode.IsDir() {
			dirs = append(dirs, host)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	w.subscribe(dirs) // the first check scans, and finds changes before this point
	return w, nil
}

// WatchLinks returns a watch for mounts with hard links to the files of w. It reads no file, and has w compare them after each write.
func (w *Watch) WatchLinks(mounts []Mount) (*Watch, error) {
	linked, err := NewWatch(mounts, false)
	if err == nil {
		linked.origin = w
	}
	return linked, err
}

// Move says that the mounts of [Watch.WatchLinks] were renamed.
func (w *Watch) Move(mounts []Mount) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mounts = mounts
}

// scanNext makes the next check compare all entries.
func (w *Watch) scanNext() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.nextScan = time.Time{}
}

// subscribe sets up inotify. If that fails, each check scans.
func (w *Watch) subscribe(dirs []string) {
	events := inotify.New(len(w.entries))
	if events == nil {
		return
	}
	for _, dir := range dirs {
		if _, err := events.Add(dir, inotify.Changes); err != nil {
			events.Close()
			return
		}
	}
	w.events = events
}

func (w *Watch) scan(visit func(host, treePath string, state entryState) error) error {
	for _, m := range w.mounts {
		err := filepath.WalkDir(m.Host, func(host string, d fs.DirEntry, err error) error {
			treePath := path.Join(m.Target, host[len(m.Host):])
			if err != nil {
				return stageError(treePath, err)
			}
			if d.IsDir() {
				return visit(host, treePath, entryState{mode: fs.ModeDir})
			}
			info, err := d.Info()
			if err != nil {
				return stageError(treePath, err)
			}
			if w.contents != nil && info.Mode().IsRegular() && info.Mode()&0o444 != 0 { // others stand for mounted files
				if err := w.compareContent(host, treePath, inode.ChangeTime(info)); err != nil {
					return err
				}
			}
			return visit(host, treePath, entryState{info.Mode(), fileState{info.Size(), info.ModTime().UnixNano()}})
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// compareContent reads a file if it is new, or may have changed.
func (w *Watch) compareContent(host, treePath string, changeTime int64) error {
	before, isKnown := w.contents[treePath]
	if isKnown && before.changeTime == changeTime {
		return nil
	}
	f, err := os.Open(host)
	if err != nil {
		return stageError(treePath, err)
	}
	defer f.Close()
	hash := xxh3.New()
	if _, err := io.Copy(hash, f); err != nil {
		return stageError(treePath, err)
	}
	if isKnown && before.hash != hash.Sum64() {
		return broadcastChanged(treePath, "was modified")
	}
	w.contents[treePath] = content{changeTime, hash.Sum64()}
	return nil
}

// Check returns an error that names a changed file. After the first error it always fails.
func (w *Watch) Check() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	start := time.Now()
	if w.changed == nil && (w.drainEvents() || start.After(w.nextScan)) {
		w.changed = w.compare()
		w.nextScan = start.Add(rescanFactor * time.Since(start))
	}
	return w.changed
}

// drainEvents reports whether something may have changed since the last call.
func (w *Watch) drainEvents() (dirty bool) {
	if w.events == nil {
		return true
	}
	complete := w.events.Read(func(e inotify.Event) { dirty = dirty || w.origin == nil || e.Name != "" }) // a rename is no change
	if w.origin != nil && (dirty || !complete) {
		w.origin.scanNext()
	}
	return dirty || !complete
}

func (w *Watch) compare() error {
	seen := make(map[string]bool, len(w.entries))
	err := w.scan(func(_, treePath string, state entryState) error {
		seen[treePath] = true
		switch before, known := w.entries[treePath]; {
		case !known:
			return broadcastChanged(treePath, "was added")
		case before != state:
			return broadcastChanged(treePath, "was modified")
		}
		return nil
	})
	if err != nil || len(seen) == len(w.entries) {
		return err
	}
	removed := ""
	for treePath := range w.entries {
		if !seen[treePath] && (removed == "" || treePath < removed) {
			removed = treePath
		}
	}
	return broadcastChanged(removed, "was removed")
}

func broadcastChanged(treePath, change string) error {
	return sheaf.Conflict.Errorf("a broadcast input %s: %q %s", sheaf.MsgChangedSinceSplit, treePath, change).
		WithHint("all partitions share these files: do not change them while the job runs, and let tasks write elsewhere")
}

// Close releases the watch's descriptor.
func (w *Watch) Close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.events.Close()
	w.events = nil
}

// ProtectDirs makes the directories of a tree of copies read-only. Its files keep their modes, which cp passes on; a [Watch] finds writes.
func ProtectDirs(dir string) error {
	err := filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		if err != nil || !d.IsDir() {
			return err
		}
		return os.Chmod(name, 0o555)
	})
	if err != nil {
		return fmt.Errorf("make a broadcast input read-only: %w", err)
	}
	return nil
}

// Protect removes the write permissions from a tree of copies: files get mode 0444, directories and programs 0555.
func Protect(dir string) error {
	err := filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.Type() == fs.ModeSymlink {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		if info.Mode()&0o111 != 0 {
			return os.Chmod(name, 0o555)
		}
		return os.Chmod(name, 0o444)
	})
	if err != nil {
		return fmt.Errorf("make a broadcast input read-only: %w", err)
	}
	return nil
}
