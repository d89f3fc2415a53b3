//go:build linux

package rmtree

import (
	"errors"
	"io/fs"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Tree deletes a file, or a directory with its content. Unlike [os.RemoveAll] it also works if the owner made
// directories read-only, as installers and Go's module cache do; only root may ignore that. A missing tree is not an
// error.
func Tree(path string) error {
	if path != "" && !strings.HasSuffix(path, ".") && remove(unix.AT_FDCWD, path, true) == nil { // RemoveAll rejects "."
		return nil
	}
	err := os.RemoveAll(path)
	if !errors.Is(err, fs.ErrPermission) {
		return err
	}
	makeWritable(unix.AT_FDCWD, path)
	return os.RemoveAll(path)
}

// At is like [Tree] for a name in an open directory.
func At(dir int, name string) error {
	if remove(dir, name, true) == nil {
		return nil
	}
	return Tree("/proc/self/fd/" + strconv.Itoa(dir) + "/" + name)
}

// makeWritable gives the owner all permissions on a directory and its subdirectories, as far as allowed: the deletion reports the
// rest. It does not follow links, which may point out of the tree.
func makeWritable(parent int, name string) {
	fd, err := unix.Openat(parent, name, unix.O_PATH|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return
	}
	self := "/proc/self/fd/" + strconv.Itoa(fd)
	err = unix.Chmod(self, 0o700)
	dir, openErr := os.Open(self)
	_ = unix.Close(fd)
	if err != nil || openErr != nil {
		return
	}
	defer dir.Close()
	for {
		entries, err := dir.ReadDir(1024)
		for _, e := range entries {
			if e.IsDir() {
				makeWritable(int(dir.Fd()), e.Name())
			}
		}
		if err != nil { // also at the end
			return
		}
	}
}
