// Package beneath accesses files in trees that another user may change at the same time. It follows no link in such a tree, so a
// directory that is replaced by one leads to an error, and not to other files. [os.Root] follows links within its tree, resolves every
// path anew, and cannot rename between trees.
package beneath

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Entry is a name in an open directory. It need not exist. No method follows it if it is a link.
type Entry struct {
	Path string // on the host, for messages

	dir  int
	name string
	err  error // why dir could not be opened
}

// Trusted returns the entry at a path whose parents no other user can change.
func Trusted(host string) Entry { return Entry{Path: host, dir: unix.AT_FDCWD, name: host} }

// Do calls f with the directory and the name. op names the operation in errors.
func (e Entry) Do(op string, f func(dir int, name string) error) error {
	err := e.err
	if err == nil {
		for err = unix.EINTR; errors.Is(err, unix.EINTR); {
			err = f(e.dir, e.name)
		}
	}
	if err != nil {
		return &fs.PathError{Op: op, Path: e.Path, Err: err}
	}
	return nil
}

// Lstat returns the entry's attributes.
func (e Entry) Lstat() (*unix.Stat_t, error) {
	var st unix.Stat_t
	return &st, e.Do("stat", func(dir int, name string) error { return unix.Fstatat(dir, name, &st, unix.AT_SYMLINK_NOFOLLOW) })
}

// Open opens the entry, and does not wait if it is a FIFO.
func (e Entry) Open(flags int, mode uint32) (fd int, err error) {
	if flags&(unix.O_EXCL|unix.O_DIRECTORY) == 0 { // otherwise it is none, and os.NewFile would try to poll it
		flags |= unix.O_NONBLOCK
	}
	err = e.Do("open", func(dir int, name string) (err error) {
		fd, err = unix.Openat(dir, name, flags|unix.O_NOFOLLOW|unix.O_CLOEXEC, mode)
		return err
	})
	return fd, err
}

// OpenFile is like Open, but returns a file.
func (e Entry) OpenFile(flags int, mode uint32) (*os.File, error) {
	fd, err := e.Open(flags, mode)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), e.Path), nil
}

// list opens a directory, and returns it with its entries in the order of their names.
func (e Entry) list() (f *os.File, entries []fs.DirEntry, err error) {
	if f, err = e.OpenFile(unix.O_RDONLY|unix.O_DIRECTORY, 0); err != nil {
		return nil, nil, err
	}
	if entries, err = f.ReadDir(-1); err != nil {
		return nil, nil, errors.Join(err, f.Close())
	}
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	return f, entries, nil
}

// Names returns the sorted names in a directory.
func (e Entry) Names() (names []string, err error) {
	f, entries, err := e.list()
	if err != nil {
		return nil, err
	}
	for _, entry := range entries {
		names = append(names, entry.Name())
	}
	return names, f.Close()
}

// Readlink returns the target of a link.
func (e Entry) Readlink() (target string, err error) {
	err = e.Do("readlink", func(dir int, name string) error {
		buf := make([]byte, unix.PathMax)
		n, err := unix.Readlinkat(dir, name, buf)
		target = string(buf[:max(n, 0)])
		return err
	})
	return target, err
}

// Mkdir creates a directory.
func (e Entry) Mkdir(mode uint32) error {
	return e.Do("mkdir", func(dir int, name string) error { return unix.Mkdirat(dir, name, mode) })
}

// Symlink creates a link.
func (e Entry) Symlink(target string) error {
	return e.Do("symlink", func(dir int, name string) error { return unix.Symlinkat(target, dir, name) })
}

// Rename moves the entry. The two must not be of the same [Root].
func (e Entry) Rename(to Entry) error {
	if to.err != nil {
		return to.Do("rename to", nil)
	}
	return e.Do("rename", func(dir int, name string) error { return unix.Renameat(dir, name, to.dir, to.name) })
}

// Chown gives the entry to the user and the group with an ID.
func (e Entry) Chown(id uint32) error {
	return e.Do("chown", func(dir int, name string) error {
		return unix.Fchownat(dir, name, int(id), int(id), unix.AT_SYMLINK_NOFOLLOW)
	})
}

// Chmod sets the permissions. A link is an error.
func (e Entry) Chmod(mode uint32) error {
	return e.Do("chmod", func(dir int, name string) error {
		if unix.Fchmodat(dir, name, mode, unix.AT_SYMLINK_NOFOLLOW) == nil { // since Linux 6.6
			return nil
		}
		fd, err := unix.Openat(dir, name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
		if err != nil {
			return err
		}
		defer func() { _ = unix.Close(fd) }()
		var st unix.Stat_t
		if unix.Fstat(fd, &st) != nil || st.Mode&unix.S_IFMT == unix.S_IFLNK {
			return unix.ELOOP
		}
		return unix.Chmod(ProcPath(fd), mode)
	})
}

// SetModTime sets the time of the last modification, in nanoseconds since 1970.
func (e Entry) SetModTime(ns int64) error {
	times := []unix.Timespec{{Nsec: unix.UTIME_OMIT}, unix.NsecToTimespec(ns)}
	return e.Do("set the time of", func(dir int, name string) error {
		return unix.UtimesNanoAt(dir, name, times, unix.AT_SYMLINK_NOFOLLOW)
	})
}

// ProcPath returns a path of an open file, for calls that take no descriptor.
func ProcPath(fd int) string { return "/proc/self/fd/" + strconv.Itoa(fd) }

// Walk calls visit with the entry at a [Trusted] path and all below it, parents first. kind has the type bits of a mode. The entry is valid
// until visit returns, which may be with [fs.SkipDir] for a directory.
func Walk(host string, visit func(e Entry, kind fs.FileMode) error) error {
	info, err := os.Lstat(host)
	if err != nil {
		return err
	}
	return walk(Trusted(host), info.Mode().Type(), visit)
}

func walk(e Entry, kind fs.FileMode, visit func(Entry, fs.FileMode) error) error {
	if len(e.Path) >= unix.PathMax { // bounds the open descriptors
		return &fs.PathError{Op: "open", Path: e.Path, Err: unix.ENAMETOOLONG}
	}
	if err := visit(e, kind); errors.Is(err, fs.SkipDir) {
		return nil
	} else if err != nil || !kind.IsDir() {
		return err
	}
	f, entries, err := e.list()
	if err != nil {
		return err
	}
	defer f.Close()
	for _, entry := range entries {
		child := Entry{Path: path.Join(e.Path, entry.Name()), dir: int(f.Fd()), name: entry.Name()}
		if err := walk(child, entry.Type(), visit); err != nil {
			return err
		}
	}
	return nil
}
