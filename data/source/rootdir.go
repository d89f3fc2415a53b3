package source

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/sheaf-run/agent/internal/fileversion"
	"github.com/sheaf-run/agent/internal/inode"
	"github.com/sheaf-run/agent/sheaf"
)

// rootDir opens files below one directory only, whatever links it contains. Paths are relative to it; "" is the directory
// itself.
type rootDir interface {
	// open opens a file. With noLinks, the path should not contain links; callers check what a system cannot.
	open(path string, flags int, noLinks bool) (*os.File, error)
	// lstat returns the state of a file, without following a link.
	lstat(path string) (fileStat, error)
	// stat is lstat, but follows links inside the root.
	stat(path string) (fileStat, error)
	// readlink returns the target of a link, or errNotLink.
	readlink(path string) (string, error)
	Close() error
}

// readFlags has the flags for opening a file. Without O_NONBLOCK, a pipe would wait for a writer.
const readFlags = os.O_RDONLY | syscall.O_NONBLOCK | syscall.O_NOCTTY

const (
	errOutside = syscall.EXDEV  // the path leaves the root
	errNotLink = syscall.EINVAL // the file is not a link
)

// portableRoot is a rootDir on every system, also on kernels before 5.6 and in sandboxes that block openat2.
type portableRoot struct{ *os.Root }

func openPortableRoot(path string) (rootDir, error) {
	root, err := os.OpenRoot(path)
	if err != nil {
		return nil, err
	}
	return portableRoot{root}, nil
}

func (r portableRoot) open(path string, flags int, _ bool) (*os.File, error) {
	f, err := r.OpenFile(orDot(path), flags, 0)
	return f, portableError(path, err)
}

func (r portableRoot) lstat(path string) (fileStat, error) {
	info, err := r.Lstat(orDot(path))
	return newFileStat(info), portableError(path, err)
}

func (r portableRoot) stat(path string) (fileStat, error) {
	info, err := r.Stat(orDot(path))
	return newFileStat(info), portableError(path, err)
}

func (r portableRoot) readlink(path string) (string, error) {
	if st, err := r.lstat(path); err != nil || st.kind != 0 {
		return "", errors.Join(err, errNotLink)
	}
	target, err := r.Readlink(path)
	return filepath.ToSlash(target), portableError(path, err)
}

func orDot(path string) string {
	if path == "" {
		return "."
	}
	return path
}

// portableError replaces os.Root's error for a path that leaves the root, which has no exported value, with errOutside.
func portableError(path string, err error) error {
	var errno syscall.Errno
	if err != nil && !errors.As(err, &errno) {
		return &os.PathError{Op: "open", Path: path, Err: errOutside}
	}
	return err
}

func fstat(f *os.File) (fileStat, error) {
	info, err := f.Stat()
	return newFileStat(info), err
}

func newFileStat(info fs.FileInfo) fileStat {
	if info == nil {
		return fileStat{}
	}
	st := fileStat{kind: sheaf.EntryDevice, size: info.Size(), mtime: info.ModTime().UnixNano()}
	number, changed := inode.Version(info) // only clients stamp files, and they need Linux
	state := fileversion.State{Size: st.size, Modified: st.mtime, Changed: changed, Inode: number}
	st.fileKey = fileKey{state.Key(), info.Mode()&0o111 != 0}
	switch mode := info.Mode(); {
	case mode.IsRegular():
		st.kind = sheaf.EntryFile
	case mode.IsDir():
		st.kind = sheaf.EntryDir
	case mode&fs.ModeSymlink != 0:
		st.kind = 0
	case mode&fs.ModeNamedPipe != 0:
		st.kind = sheaf.EntryFIFO
	case mode&fs.ModeSocket != 0:
		st.kind = sheaf.EntrySocket
	}
	return st
}
