package beneath

import (
	"errors"
	"io/fs"
	"path"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// Root is an open directory. It keeps the parent of the last entry open, since the next one often has the same. Its methods must not be
// called concurrently.
type Root struct {
	host     string
	fd       int
	parent   string // "" if none is open
	parentFD int
}

// OpenRoot opens the directory at a [Trusted] path.
func OpenRoot(host string) (*Root, error) {
	fd, err := Trusted(host).Open(unix.O_PATH|unix.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	return &Root{host: host, fd: fd}, nil
}

// Close releases the descriptors. It may be called again.
func (r *Root) Close() {
	r.Forget()
	if r.fd >= 0 {
		_ = unix.Close(r.fd)
	}
	r.fd = -1
}

// Forget makes the next [Root.At] resolve its path anew. Call it before others may rename directories.
func (r *Root) Forget() {
	if r.parent != "" {
		_ = unix.Close(r.parentFD)
	}
	r.parent = ""
}

// At returns the entry at a clean, relative path. It is valid until the next call. Its methods fail if a parent is missing or a link.
func (r *Root) At(p string) Entry {
	e := Entry{Path: r.host + "/" + p, dir: r.fd, name: path.Base(p)}
	switch parent := path.Dir(p); {
	case !filepath.IsLocal(p):
		e.err = unix.EXDEV
	case parent == ".":
		r.Forget() // the caller may remove a parent of it
	case parent == r.parent:
		e.dir = r.parentFD
	default:
		r.Forget()
		e.dir, e.err = openDir(r.fd, parent)
		if e.err == nil {
			r.parent, r.parentFD = parent, e.dir
		}
	}
	return e
}

// Create is like At, but creates missing parents.
func (r *Root) Create(p string, parentMode uint32) Entry {
	e := r.At(p)
	if !errors.Is(e.err, unix.ENOENT) {
		return e
	}
	if err := r.Create(path.Dir(p), parentMode).Mkdir(parentMode); err != nil && !errors.Is(err, fs.ErrExist) {
		e.err = errors.Unwrap(err)
		return e
	}
	return r.At(p)
}

const dirFlags = unix.O_PATH | unix.O_DIRECTORY | unix.O_CLOEXEC

// OpenDir opens the directory at an absolute, clean path with O_PATH. It fails with ENOTDIR if any part of the path is a link.
func OpenDir(host string) (int, error) {
	fd, err := unix.Openat2(unix.AT_FDCWD, host, &unix.OpenHow{Flags: dirFlags, Resolve: unix.RESOLVE_NO_SYMLINKS})
	if err == nil {
		return fd, nil
	}
	root, err := unix.Open("/", dirFlags, 0)
	if err != nil {
		return -1, err
	}
	defer func() { _ = unix.Close(root) }()
	return openEach(root, path.Clean("."+host)) // as in openDir
}

func openDir(root int, p string) (int, error) {
	fd, err := unix.Openat2(root, p, &unix.OpenHow{Flags: dirFlags, Resolve: unix.RESOLVE_BENEATH | unix.RESOLVE_NO_SYMLINKS})
	if err == nil || errors.Is(err, unix.ENOENT) {
		return fd, err
	}
	return openEach(root, p) // before Linux 5.6, or under a filter of system calls
}

// openEach opens a directory name by name.
func openEach(root int, p string) (int, error) {
	dir := root
	for name := range strings.SplitSeq(p, "/") {
		next, err := unix.Openat(dir, name, dirFlags|unix.O_NOFOLLOW, 0)
		if dir != root {
			_ = unix.Close(dir)
		}
		if err != nil {
			return -1, err
		}
		dir = next
	}
	return dir, nil
}
