package guestfs

import (
	"io/fs"
	"os"
	"path"
	"strings"
	"time"

	experimentalsys "github.com/tetratelabs/wazero/experimental/sys"
	"github.com/tetratelabs/wazero/sys"
	"golang.org/x/sys/unix"
)

// Stat implements wazero's interface.
func (f *FS) Stat(p string) (sys.Stat_t, experimentalsys.Errno) {
	return f.statWith(p, (*os.Root).Stat)
}

// Lstat implements wazero's interface.
func (f *FS) Lstat(p string) (sys.Stat_t, experimentalsys.Errno) {
	return f.statWith(p, (*os.Root).Lstat)
}

func (f *FS) statWith(p string, stat func(*os.Root, string) (fs.FileInfo, error)) (sys.Stat_t, experimentalsys.Errno) {
	if isNull(p) {
		return nullStat, 0
	}
	loc, errno := f.resolve(p)
	if errno != 0 {
		return sys.Stat_t{}, errno
	}
	if loc.node != nil && loc.node.root == nil {
		return loc.node.stat(), 0
	}
	info, err := stat(loc.mount.root, loc.rel)
	if err != nil {
		return sys.Stat_t{}, toErrno(err)
	}
	if strings.HasSuffix(p, "/") && !info.IsDir() {
		return sys.Stat_t{}, experimentalsys.ENOTDIR
	}
	return sys.NewStat_t(info), 0
}

// Mkdir implements wazero's interface.
func (f *FS) Mkdir(p string, _ fs.FileMode) experimentalsys.Errno {
	if loc, errno := f.resolve(p); errno == 0 && loc.node != nil {
		return experimentalsys.EEXIST
	}
	loc, errno := f.resolveWritable(p)
	if errno == 0 {
		errno = f.prepareCreation(loc)
	}
	if errno != 0 {
		return errno
	}
	return toErrno(loc.mount.root.Mkdir(loc.rel, dirMode))
}

// Chmod implements wazero's interface.
func (f *FS) Chmod(p string, perm fs.FileMode) experimentalsys.Errno {
	loc, errno := f.resolveWritable(p)
	if errno != 0 {
		return errno
	}
	return toErrno(loc.mount.root.Chmod(loc.rel, perm.Perm()))
}

// Rename implements wazero's interface. Both paths must be in one mount.
func (f *FS) Rename(from, to string) experimentalsys.Errno {
	a, b, errno := f.resolveWritablePair(from, to)
	if errno != 0 {
		return errno
	}
	// os.Root.Rename would not replace an empty directory.
	fromDir, err := a.openParent()
	if err != nil {
		return toErrno(err)
	}
	defer fromDir.Close()
	toDir, err := b.openParent()
	if err != nil {
		return toErrno(err)
	}
	defer toDir.Close()
	return toErrno(unix.Renameat(int(fromDir.Fd()), a.lastName(from), int(toDir.Fd()), b.lastName(to)))
}

func (l location) openParent() (*os.File, error) {
	return l.mount.root.OpenFile(path.Dir(l.rel), os.O_RDONLY|unix.O_DIRECTORY, 0)
}

// lastName returns the name in the parent, with the trailing slash of the guest's path p.
func (l location) lastName(p string) string {
	if strings.HasSuffix(p, "/") {
		return path.Base(l.rel) + "/"
	}
	return path.Base(l.rel)
}

// Link implements wazero's interface. Both paths must be in one mount: through a link from an input the
// guest could write to the input itself.
func (f *FS) Link(from, to string) experimentalsys.Errno {
	a, b, errno := f.resolveWritablePair(from, to)
	if errno != 0 {
		return errno
	}
	return toErrno(a.mount.root.Link(a.rel, b.rel))
}

func (f *FS) resolveWritablePair(from, to string) (a, b location, errno experimentalsys.Errno) {
	a, errno = f.resolveWritable(from)
	if errno != 0 {
		return a, b, errno
	}
	b, errno = f.resolveWritable(to)
	if errno != 0 {
		return a, b, errno
	}
	if a.mount != b.mount {
		errno = experimentalsys.ENOTSUP
	}
	return a, b, errno
}

// Rmdir implements wazero's interface.
func (f *FS) Rmdir(p string) experimentalsys.Errno {
	return f.remove(p, true)
}

// Unlink implements wazero's interface.
func (f *FS) Unlink(p string) experimentalsys.Errno {
	return f.remove(p, false)
}

func (f *FS) remove(p string, dir bool) experimentalsys.Errno {
	loc, errno := f.resolveWritable(p)
	if errno != 0 {
		return errno
	}
	info, err := loc.mount.root.Lstat(loc.rel)
	switch {
	case err != nil:
		return toErrno(err)
	case (dir || strings.HasSuffix(p, "/")) && !info.IsDir():
		return experimentalsys.ENOTDIR
	case !dir && info.IsDir():
		return experimentalsys.EISDIR
	}
	return toErrno(loc.mount.root.Remove(loc.rel))
}

// Symlink implements wazero's interface. The link's target must be relative and stay inside the mount, so
// that less careful readers of the output are not led out of it. If a rename makes a link point outside,
// os.Root still rejects it.
func (f *FS) Symlink(target, link string) experimentalsys.Errno {
	loc, errno := f.resolveWritable(link)
	if errno != 0 {
		return errno
	}
	if strings.HasSuffix(link, "/") { // a link is no directory
		if _, err := loc.mount.root.Lstat(loc.rel); err != nil {
			return toErrno(err)
		}
		return experimentalsys.EEXIST
	}
	if errno := f.prepareCreation(loc); errno != 0 {
		return errno
	}
	target = strings.Clone(target) // the string is in the guest's memory
	if path.IsAbs(target) {
		return experimentalsys.EPERM
	}
	end := path.Join(path.Dir(loc.rel), target)
	if end == ".." || strings.HasPrefix(end, "../") {
		return experimentalsys.EPERM
	}
	return toErrno(loc.mount.root.Symlink(target, loc.rel))
}

// Readlink implements wazero's interface.
func (f *FS) Readlink(p string) (string, experimentalsys.Errno) {
	loc, errno := f.resolve(p)
	if errno != 0 {
		return "", errno
	}
	if loc.node != nil {
		return "", experimentalsys.EINVAL
	}
	target, err := loc.mount.root.Readlink(loc.rel)
	return target, toErrno(err)
}

// Utimens implements wazero's interface.
func (f *FS) Utimens(p string, atim, mtim int64) experimentalsys.Errno {
	loc, errno := f.resolveWritable(p)
	if errno != 0 {
		return errno
	}
	return toErrno(loc.mount.root.Chtimes(loc.rel, toTime(atim), toTime(mtim)))
}

// toTime converts a time. For UTIME_OMIT it returns the zero time, which leaves the file's time unchanged.
func toTime(ns int64) time.Time {
	if ns == experimentalsys.UTIME_OMIT {
		return time.Time{}
	}
	return time.Unix(0, ns)
}
