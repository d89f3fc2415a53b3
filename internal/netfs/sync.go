package netfs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sync/errgroup"
)

// Concurrency is how many requests hide the round trips to a server.
const Concurrency = 32

// Sync returns the error of an earlier write to a regular file on a network file system, such as a full quota. Few programs check for
// that when they close a file. It must run on the machine that has written.
func Sync(f *os.File) error {
	if info, _ := f.Stat(); info == nil || !info.Mode().IsRegular() || !HasFile(f.Name(), info) {
		return nil
	}
	return syncOpen(f)
}

func syncOpen(f *os.File) error {
	if err := f.Sync(); err != nil && !errors.Is(err, errors.ErrUnsupported) && !errors.Is(err, syscall.EINVAL) {
		return fmt.Errorf("%q was not written completely: %w", filepath.Base(f.Name()), errors.Unwrap(err))
	}
	return nil
}

// SyncFiles is Sync for paths of such files. It skips those that it cannot open.
func SyncFiles(paths []string) error {
	var syncs errgroup.Group
	syncs.SetLimit(Concurrency)
	for _, path := range paths {
		syncs.Go(func() error {
			f, _ := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // it may be a FIFO by now
			if f == nil {
				return nil
			}
			defer f.Close()
			return syncOpen(f)
		})
	}
	return syncs.Wait()
}

// SyncTree is Sync for the files below a directory.
func SyncTree(root string) error {
	var paths []string
	_ = filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error { // whoever takes the files reports the rest
		if err == nil && e.Type().IsRegular() {
			paths = append(paths, path)
		}
		return nil
	})
	return SyncFiles(paths)
}
