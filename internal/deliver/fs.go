package deliver

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/sheaf-run/agent/internal/netfs"
)

// FS has the calls with which files are delivered. [*os.Root] is one.
type FS interface {
	Name() string // the directory of relative paths
	Lstat(name string) (fs.FileInfo, error)
	OpenFile(name string, flag int, perm fs.FileMode) (*os.File, error)
	Readlink(name string) (string, error)
	Mkdir(name string, perm fs.FileMode) error
	Symlink(target, name string) error
	Rename(from, to string) error
	Remove(name string) error
	Chmod(name string, mode fs.FileMode) error
	Lchown(name string, uid, gid int) error
	Chtimes(name string, accessed, modified time.Time) error
}

// Host is the file system as the user's shell sees it: paths may lead through links, and out of the working directory.
var Host FS = host{}

type host struct{}

func (host) Name() string                              { return "." }
func (host) Lstat(name string) (fs.FileInfo, error)    { return netfs.Lstat(name) }
func (host) Readlink(name string) (string, error)      { return os.Readlink(name) }
func (host) Mkdir(name string, perm fs.FileMode) error { return os.Mkdir(name, perm) }
func (host) Symlink(target, name string) error         { return os.Symlink(target, name) }
func (host) Rename(from, to string) error              { return os.Rename(from, to) }
func (host) Remove(name string) error                  { return os.Remove(name) }
func (host) Chmod(name string, mode fs.FileMode) error { return os.Chmod(name, mode) }
func (host) Lchown(name string, uid, gid int) error    { return os.Lchown(name, uid, gid) }
func (host) Chtimes(name string, a, m time.Time) error { return os.Chtimes(name, a, m) }

func (host) OpenFile(name string, flag int, perm fs.FileMode) (*os.File, error) {
	return os.OpenFile(name, flag, perm)
}

// open does not wait for a FIFO or a lease.
func open(fsys FS, name string) (*os.File, error) {
	return fsys.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
}

// readNames returns the sorted names in a directory that pass a test.
func readNames(fsys FS, dir string, test func(name string) bool) (found []string, err error) {
	const batchSize = 4096
	f, err := open(fsys, dir)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	for err == nil {
		var names []string
		names, err = f.Readdirnames(batchSize)
		found = append(found, slices.DeleteFunc(names, func(name string) bool { return !test(name) })...)
	}
	if slices.Sort(found); errors.Is(err, io.EOF) {
		err = nil
	}
	return found, err
}

// These do not clean paths: link/.. is not the directory that contains the link.

func join(dir, name string) string {
	if dir == "." {
		return name
	}
	return strings.TrimSuffix(dir, "/") + "/" + name
}

func base(path string) string { return path[strings.LastIndexAny(path, separators)+1:] }

func parent(path string) string {
	if i := strings.LastIndexAny(path, separators); i >= 0 {
		return path[:max(i, 1)]
	}
	return "."
}

const separators = "/" + string(os.PathSeparator)
