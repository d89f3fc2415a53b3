package outdir

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/sheaf-run/agent/command/run/place/move"
	"github.com/sheaf-run/agent/command/statedir"
	"github.com/sheaf-run/agent/command/userfile"
)

// A task may move its item to {out}, or delete or empty it once {out} has its content. The staging directory then has the only copy.

const (
	// KeptPrefix begins the name of a directory with the outputs of unfinished tasks that must not be removed.
	KeptPrefix = ".sheaf-kept-"
	// itemsName is the file in a staging directory with a line for each partition, which has its items in itemFormat. It is on disk
	// because the next run cleans up after kill -9.
	itemsName  = "items"
	itemFormat = "%q %d %d %d "
)

// attemptName matches the directories that tasks write to, and captures their partition. Release 0.2.0 has no suffix.
var attemptName = regexp.MustCompile(`^(?:attempt-)?(\d+)(?:-\d+)?(` + TaskSuffix + `)?$`)

// identity is what a file keeps when it is renamed, and loses when it is written.
type identity struct {
	inode          uint64
	size, modified int64
}

func identify(info fs.FileInfo) identity {
	return identity{userfile.Inode(info), info.Size(), info.ModTime().UnixNano()}
}

// RecordItems notes which of the paths of each partition exist, before any task starts.
func (d *Dir) RecordItems(partitions int, paths func(partition int) iter.Seq[string]) error {
	wd, err := os.Getwd()
	if err != nil {
		return err
	}
	return d.writeHidden(itemsName, func(f *os.File) error {
		w := bufio.NewWriter(f)
		for partition := range partitions {
			for path := range paths(partition) {
				path = strings.TrimRight(path, "/")
				if info, err := os.Lstat(path); err == nil {
					if !filepath.IsAbs(path) {
						path = join(wd, path)
					}
					id := identify(info)
					_, _ = fmt.Fprintf(w, itemFormat, path, id.inode, id.size, id.modified) // Flush returns the error
				}
			}
			_ = w.WriteByte('\n') // likewise
		}
		return w.Flush()
	})
}

// rescuer removes what the unfinished tasks of one run have written, unless the user's files would be lost with it.
type rescuer struct {
	staging string // absolute
	mirror

	mu       sync.Mutex
	ends     []int64 // of the lines of itemsName; read on first use
	kept     map[int]string
	restored []string
}

// goneItems returns the items of a partition that no longer exist, or that were written and are empty.
func (r *rescuer) goneItems(partition int) (map[string]identity, error) {
	f, err := os.Open(join(r.staging, itemsName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if r.ends == nil {
		if r.ends, err = lineOffsets(f); err != nil {
			return nil, err
		}
	}
	gone := map[string]identity{}
	if partition+1 >= len(r.ends) {
		return gone, nil
	}
	line := bufio.NewReader(io.NewSectionReader(f, r.ends[partition], r.ends[partition+1]-r.ends[partition]))
	for {
		var path string
		var id identity
		if n, _ := fmt.Fscanf(line, itemFormat, &path, &id.inode, &id.size, &id.modified); n < 4 { // the end of the line
			return gone, nil
		}
		if isConsumed(path, id) {
			gone[path] = id
		}
	}
}

// lineOffsets returns 0, and the offset after each line.
func lineOffsets(r io.Reader) ([]int64, error) {
	offsets, lines := []int64{0}, bufio.NewReader(r)
	for {
		line, err := lines.ReadBytes('\n')
		offsets = append(offsets, offsets[len(offsets)-1]+int64(len(line)))
		if errors.Is(err, io.EOF) {
			return offsets, nil
		}
		if err != nil {
			return nil, err
		}
	}
}

func isConsumed(path string, before identity) bool {
	info, err := os.Lstat(path)
	if err != nil {
		return true
	}
	return info.Mode().IsRegular() && info.Size() == 0 && identify(info) != before
}

// rescue takes the user's files out of the directory of an attempt. Unchanged items move back. If another item is gone, or a file is
// older than the run, the whole directory moves aside. Unless there is an error, what is left can be removed.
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
	began, _ := Birth(r.staging)
	hasFiles, hasOlder := false, false
	_ = filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			hasFiles = true // nobody knows
			return nil      //nolint:nilerr // the other entries still count
		}
		if info, err := e.Info(); err == nil && userfile.Inode(info) != 0 {
			if item, ok := items[identify(info)]; ok && move.Rename(path, item) == nil {
				delete(gone, item)
				delete(items, identify(info))
				r.restored = append(r.restored, item)
				if e.IsDir() {
					return fs.SkipDir
				}
				return nil
			}
		}
		if !e.IsDir() {
			born, linked := Birth(path)
			hasFiles = true
			if born != 0 && born < began && !linked {
				hasOlder = true
			}
		}
		return nil
	})
	mayHaveItem := hasFiles && len(gone) > 0
	if !hasOlder && !mayHaveItem {
		return nil
	}
	parent, base := filepath.Split(r.staging)
	dir := parent + KeptPrefix + strings.TrimPrefix(base, StagingPrefix)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if r.kept == nil {
		r.kept = map[int]string{}
	}
	r.kept[partition] = join(dir, strings.TrimSuffix(filepath.Base(root), TaskSuffix))
	return move.Rename(root, r.kept[partition])
}

// discard removes the staging directory of a partition.
func (r *rescuer) discard(partition int) error {
	return r.discardAttempt(join(r.tasks, stagingName(partition)), partition)
}

func (r *rescuer) discardAttempt(root string, partition int) error {
	if err := r.rescue(root, partition); err != nil {
		return err
	}
	return statedir.RemoveAll(root)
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
		if err := statedir.RemoveAll(join(staging, e.Name())); err != nil {
			return err
		}
	}
	_ = lock.Close() // only its lock matters
	return statedir.RemoveAll(staging)
}

// Recover removes the staging directories of runs that have died, and returns the items that it moved back. What it cannot remove is left
// to the next run.
func Recover(dir string) (restored []string) {
	for _, path := range withPrefix(dir, StagingPrefix) {
		f, err := lock(join(path, lockName))
		if err != nil { // its run is alive
			continue
		}
		if staging := userfile.RealPath(path); staging != "" {
			r := &rescuer{staging: staging, mirror: newMirror(staging)}
			_ = r.discardAll(f, false, nil)
			restored = append(restored, r.restored...)
		}
		_ = f.Close() // only its lock matters
	}
	return restored
}

// Restored returns the items that were moved back from the outputs of unfinished tasks.
func (d *Dir) Restored() []string {
	d.rescuer.mu.Lock()
	defer d.rescuer.mu.Unlock()
	return slices.Clone(d.rescuer.restored)
}

// Kept returns the directories in which any run has kept the outputs of unfinished tasks.
func Kept(dir string) []string { return withPrefix(dir, KeptPrefix) }

func withPrefix(dir, prefix string) (paths []string) {
	f, err := os.Open(dir)
	if err != nil {
		return nil
	}
	defer f.Close()
	entries, _ := f.ReadDir(-1) // the next run finds the others
	for _, e := range entries {
		if e.IsDir() && strings.HasPrefix(e.Name(), prefix) {
			paths = append(paths, join(dir, e.Name()))
		}
	}
	slices.Sort(paths)
	return paths
}
