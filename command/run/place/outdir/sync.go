package outdir

import (
	"errors"
	"os"
	"path"
	"runtime"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/internal/durable"
)

// syncConcurrency is how many files are synced concurrently. The file system then writes its journal once for all of them.
const syncConcurrency = 64

// Sync writes committed outputs and their names to the disk. It may be called concurrently with any other method.
func (d *Dir) Sync(names []string) error {
	var group errgroup.Group
	group.SetLimit(syncConcurrency)
	dirs := map[string]bool{}
	for _, name := range names {
		for dir := path.Dir(name); !dirs[dir]; dir = path.Dir(dir) {
			dirs[dir] = true
		}
		group.Go(func() error { return syncFile(d.Path(name)) })
	}
	for dir := range dirs {
		group.Go(func() error {
			_ = durable.SyncDir(d.Path(dir)) // some file systems cannot
			return nil
		})
	}
	return group.Wait()
}

func syncFile(name string) error {
	if info, err := os.Lstat(name); err != nil || !info.Mode().IsRegular() {
		return nil //nolint:nilerr // the user has taken it
	}
	f, err := os.OpenFile(name, syncFlags(), 0)
	if err != nil {
		return nil //nolint:nilerr // its task has left it without permissions
	}
	return errors.Join(f.Sync(), f.Close())
}

// syncFlags returns how a file is opened for a sync. Only Windows needs it to be writable.
func syncFlags() int {
	if runtime.GOOS == "windows" {
		return os.O_WRONLY
	}
	return os.O_RDONLY
}
