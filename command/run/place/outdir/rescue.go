package outdir

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/internal/deliver"
	"github.com/sheaf-run/agent/internal/inode"
	"github.com/sheaf-run/agent/sheaf/lazy"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// A task may move its item to {out}, or delete or empty it once {out} has its content. The staging directory then has the only copy.

// attemptName matches the directories that tasks write to, and captures their partition. Release 0.2.0 has no suffix.
var attemptName = lazy.Regexp(`^(?:attempt-)?(\d+)(?:-\d+)?(` + TaskSuffix + `)?$`)

// rescuer removes what the unfinished tasks of one run have written, unless the user's files would be lost with it.
type rescuer struct {
	staging string // absolute
	mirror
	moved relocation // since its run has died

	mu       sync.Mutex
	ends     []int64 // of the lines of itemsName; read on first use
	window   []byte  // the part of that file that was read last
	windowAt int64
	born     int64               // when the staging directory was created, once that is known
	traces   map[int]Consumption // by partition
	kept     map[int]string
	restored []string

	sharesDir   map[int]bool        // the partitions on either side of an ItemFiles.SharesWith
	sharedFiles map[int][]FoundFile // the Others of those that it names
}

// rescue takes the user's files out of the directory of an attempt. Unchanged items move back. If another item is gone or changed, or a
// file is older than the run, the whole directory moves aside. Unless there is an error, what is left can be removed.
func (r *rescuer) rescue(root string, partition int) error {
	if entries, err := os.ReadDir(root); len(entries) == 0 && (err == nil || errors.Is(err, fs.ErrNotExist)) {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	gone, err := r.goneItems(partition)
	if err != nil {
		return err
	}
	items := map[identity]string{}
	for path, id := range gone {
		items[id] = path
	}
	hasFiles, hasOlder, restoredBefore := false, false, len(r.restored)
	_ = filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			hasFiles = true // nobody knows
			return nil      //nolint:nilerr // the other entries still count
		}
		if info, err := e.Info(); err == nil && inode.Of(info).Number != 0 {
			if item, ok := items[identify(info)]; ok && moveBack(path, item) {
				delete(items, identify(info))
				r.restored = append(r.restored, item)
				if e.IsDir() {
					return fs.SkipDir
				}
				return nil
			}
		}
		if !e.IsDir() {
			hasFiles, hasOlder = true, hasOlder || r.isOlder(path)
		}
		return nil
	})
	dropRestored(gone, r.restored[restoredBefore:])
	hasTaken := hasOlder || hasFiles && r.isOwnLoss(partition, gone)
	if !hasFiles || !hasTaken && len(gone) == 0 && !r.mayHaveLostContent(partition) {
		return nil
	}
	kept, err := r.keep(root)
	if hasTaken {
		if r.kept == nil {
			r.kept = map[int]string{}
		}
		r.kept[partition] = kept
	}
	return err
}

// keep moves the directory of an attempt aside, and returns its new path. That is closed, since its files may come from private ones.
func (r *rescuer) keep(root string) (string, error) {
	kept, err := r.reserve(strings.TrimSuffix(filepath.Base(root), TaskSuffix), deliver.Unfinished)
	if err != nil {
		return root, err
	}
	_ = os.Chmod(root, 0o700) // it may be another user's
	return kept, deliver.Move(root, kept)
}

// dropRestored removes the paths that have moved back, alone or with their directory. Others may have new content by now.
func dropRestored(gone map[string]identity, restored []string) {
	isBack := map[string]bool{}
	for _, path := range restored {
		isBack[userfile.RealPath(path)] = true
		delete(gone, path)
	}
	maps.DeleteFunc(gone, func(path string, id identity) bool {
		for dir := userfile.RealPath(path); dir != "" && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
			if isBack[dir] {
				return !isConsumed(path, id)
			}
		}
		return false
	})
}

// moveBack moves a file to where a task has taken it from, unless something with content is there now.
func moveBack(from, to string) bool {
	return isConsumed(to, identity{}) && deliver.Move(from, to) == nil
}

// discard removes the staging directory of a partition.
func (r *rescuer) discard(partition int) error {
	return r.discardAttempt(join(r.tasks, stagingName(partition)), partition)
}

func (r *rescuer) discardAttempt(root string, partition int) error {
	if err := r.rescue(root, partition); err != nil {
		return err
	}
	return rmtree.Tree(root)
}

// checkRetry returns an error if an earlier attempt at a partition has taken files that are not back.
func (r *rescuer) checkRetry(partition int) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if dir, ok := r.kept[partition]; ok {
		return fmt.Errorf("not retried: the failed attempt moved, deleted or emptied its input; its {out} is in %s", dir)
	}
	return nil
}

// discardAll removes the staging directory of the run. place is that of clear. committed has the names of directories whose tasks have
// succeeded.
func (r *rescuer) discardAll(lock *os.File, place bool, committed map[string]bool) error {
	dir, suffix := r.tasks, TaskSuffix
	if _, err := os.Lstat(r.root); err != nil {
		dir, suffix = r.staging, ""
	}
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, e := range entries {
		m := attemptName.FindStringSubmatch(e.Name())
		isAttempt := m != nil && m[2] == suffix && e.IsDir()
		if isAttempt && !committed[e.Name()] {
			partition, _ := strconv.Atoi(m[1]) // they are digits
			if err := r.discardAttempt(join(dir, e.Name()), partition); err != nil {
				return err
			}
		}
	}
	if err := r.clear(place); err != nil {
		return err
	}
	return removeStaging(r.staging, lock)
}

// removeStaging removes a staging directory, and closes its lock before that is removed: NFS keeps a removed file under a hidden name
// while it is open, and its directory with it.
func removeStaging(staging string, lock *os.File) error {
	entries, _ := os.ReadDir(staging) // the last step reports the error
	for _, e := range entries {
		if e.Name() == lockName {
			continue
		}
		if err := rmtree.Tree(join(staging, e.Name())); err != nil {
			return err
		}
	}
	_ = lock.Close() // only its lock matters
	return rmtree.Tree(staging)
}

// Restored returns the items that were moved back from the outputs of unfinished tasks.
func (d *Dir) Restored() []string {
	d.rescuer.mu.Lock()
	defer d.rescuer.mu.Unlock()
	return slices.Clone(d.rescuer.restored)
}
