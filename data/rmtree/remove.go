//go:build linux

package rmtree

import (
	"bytes"
	"encoding/binary"
	"errors"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

const (
	// manyDirs is the number of subdirectories from which the rest is deleted concurrently, maxConcurrent at a time. Some file
	// systems wait for the disk for each directory.
	manyDirs      = 16
	maxConcurrent = 16
)

// remove deletes a file, or a directory with its content. It takes the kinds of files from the directories, while
// [os.RemoveAll] tries to delete each directory as a file first. After an error a part of the tree may be left. If parallel is set, it may
// start goroutines.
func remove(parent int, name string, parallel bool) error {
	fd, err := openDir(parent, name)
	switch {
	case errors.Is(err, unix.ENOENT):
		return nil
	case errors.Is(err, unix.ENOTDIR):
		return unix.Unlinkat(parent, name, 0)
	case err != nil:
		return err
	}
	defer func() { _ = unix.Close(fd) }() // the kernel frees its blocks then, without a lock on the parent
	var group errgroup.Group
	group.SetLimit(maxConcurrent)
	dirs := 0
	err = entries(fd, func(name string, maybeDir bool) error {
		if !maybeDir {
			return unix.Unlinkat(fd, name, 0)
		}
		dirs++
		if !parallel || dirs < manyDirs {
			return remove(fd, name, parallel)
		}
		group.Go(func() error { return remove(fd, name, false) })
		return nil
	})
	if err := errors.Join(err, group.Wait()); err != nil {
		return err
	}
	return unix.Unlinkat(parent, name, unix.AT_REMOVEDIR)
}

func openDir(parent int, name string) (int, error) {
	return unix.Openat(parent, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
}

// An entry of a directory, as getdents64 returns it, has its length at entrySize, its kind at entryKind, and its name,
// which ends with a zero, at entryName.
const (
	entrySize = 16
	entryKind = 18
	entryName = 19
)

// entries calls each for the entries of an open directory.
func entries(dir int, each func(name string, maybeDir bool) error) error {
	var buf [4096]byte
	for {
		n, err := unix.Getdents(dir, buf[:])
		if err != nil || n == 0 {
			return err
		}
		for offset := 0; offset < n; offset += int(binary.NativeEndian.Uint16(buf[offset+entrySize:])) {
			name, _, _ := bytes.Cut(buf[offset+entryName:n], []byte{0})
			if s := string(name); s == "." || s == ".." {
				continue
			}
			kind := buf[offset+entryKind]
			if err := each(string(name), kind == unix.DT_DIR || kind == unix.DT_UNKNOWN); err != nil {
				return err
			}
		}
	}
}
