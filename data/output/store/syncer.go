package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/beneath"
	"github.com/sheaf-run/agent/internal/durable"
)

// syncer makes the data of a batch durable: output files, large logs and segments. Syncing files one by one costs a
// disk flush each. Syncing the whole file system costs only one, but also waits for the writes of other programs.
// Measured on ext4 on a virtual disk: 75 µs per file, against 0.3 ms plus 10 µs per file. So syncer syncs the file
// system if there are many files, as long as the duration of the last such sync shows that other programs write
// little. It never does so where such a sync hides failed writes; see reportsFailures.
type syncer struct {
	perFile       time.Duration // recent duration per file
	perFileSystem time.Duration // duration of the last sync of the file system, decreasing over time
	// syncfs syncs the file system of a file; nil if that hides failed writes. Tests replace it.
	syncfs func(*os.File) error
	disk   *durable.Disk
}

// newSyncer returns the syncer for the file system of dir, under a kernel of this release.
func newSyncer(dir, release string, disk *durable.Disk) (syncer, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return syncer{}, &fs.PathError{Op: "statfs", Path: dir, Err: err}
	}
	if reportsFailures(release, st.Type) {
		return syncer{syncfs: syncFileSystem, disk: disk}, nil
	}
	return syncer{disk: disk}, nil
}

// reportsFailures reports whether syncfs returns the errors of failed writes. It does so from Linux 5.8 on, for file
// systems that write to a disk themselves. On overlayfs, NFS or FUSE the error stays with the lower file system or the
// single file.
func reportsFailures(release string, fileSystem int64) bool {
	var major, minor int
	if n, _ := fmt.Sscanf(release, "%d.%d", &major, &minor); n != 2 || major < 5 || major == 5 && minor < 8 {
		return false
	}
	switch fileSystem {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC:
		return true
	}
	return false
}

func kernelRelease() string {
	var u unix.Utsname
	if err := unix.Uname(&u); err != nil {
		return ""
	}
	return unix.ByteSliceToString(u.Release[:])
}

func syncFileSystem(f *os.File) error {
	return os.NewSyscallError("syncfs", unix.Syncfs(int(f.Fd())))
}

const (
	defaultPerFile       = 100 * time.Microsecond // until measured
	defaultPerFileSystem = time.Millisecond
	// decay reduces the stored duration of a file system sync each time files are synced one by one, so that it is eventually tried again.
	decay = 0.9
)

// sync makes a number of files durable, either by calling syncEach or by syncing the file system of anyFile.
func (o *syncer) sync(anyFile *os.File, files int, syncEach func() error) error {
	if o.perFile == 0 {
		o.perFile, o.perFileSystem = defaultPerFile, defaultPerFileSystem
	}
	if files == 0 || o.disk.IsTemporary() {
		return nil
	}
	begin := time.Now()
	if o.syncfs != nil && time.Duration(files)*o.perFile > o.perFileSystem {
		if err := o.disk.Do(func() error { return o.syncfs(anyFile) }); err != nil {
			return syncError{err}
		}
		o.perFileSystem = time.Since(begin)
		return nil
	}
	if err := syncEach(); err != nil {
		return err
	}
	o.perFile = (3*o.perFile + time.Since(begin)/time.Duration(files)) / 4
	o.perFileSystem = time.Duration(float64(o.perFileSystem) * decay)
	return nil
}

// outputFiles returns the number of files that the records of the run's batch refer to.
func (r *Run) outputFiles() int {
	files := int64(0)
	for _, p := range r.batch {
		files += p.files
		if p.logs != nil {
			files += p.logs.files()
		}
	}
	return int(files)
}

// syncBatch syncs the files of the run's batch one by one. It first starts writeback for all of them.
func (r *Run) syncBatch() error {
	dirs := map[string]bool{}
	for _, step := range []func(string, *os.File) error{beginWrite, r.store.fullSync} {
		for _, p := range r.batch {
			if p.files > 0 {
				base := r.attemptDir("out", p.key)
				if err := syncTree(base, step); err != nil {
					return err
				}
				dirs[filepath.Dir(base)] = true
			}
			if p.logs != nil && p.logs.files() > 0 {
				if err := p.logs.syncFiles(); err != nil {
					return err
				}
				dirs[filepath.Join(r.dir, "log")] = true
			}
		}
	}
	if len(dirs) > 0 {
		dirs[r.dir] = true
	}
	for d := range dirs {
		if err := r.store.disk.SyncDir(d); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return syncError{err}
		}
	}
	return nil
}

func beginWrite(_ string, f *os.File) error {
	// This is only a hint, and some file systems do not support it.
	_ = unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE)
	return nil
}

func (s *Store) fullSync(name string, f *os.File) error {
	if err := s.disk.Do(f.Sync); err != nil {
		return syncError{&fs.PathError{Op: "sync", Path: name, Err: err}}
	}
	return nil
}

// syncTree calls step for the files below base, then for the directories. A missing tree is not an error: it was
// deleted because its record was acked as superseded.
func syncTree(base string, step func(string, *os.File) error) error {
	err := beneath.Walk(base, func(e beneath.Entry, kind fs.FileMode) error {
		if !kind.IsRegular() && !kind.IsDir() {
			return nil
		}
		f, err := e.OpenFile(unix.O_RDONLY, 0)
		if err != nil {
			return err
		}
		defer f.Close()
		return step(e.Path, f)
	})
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
