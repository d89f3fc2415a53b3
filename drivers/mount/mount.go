// Package mount is shared by the drivers that put an execution's files in place. It provides detached mounts,
// and threads that may have another view of the file system than the rest of the process.
package mount

import (
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers/driverpb"
)

// Below selects whether a mount includes the mounts below its source.
type Below bool

// The values of Below.
const (
	WithBelow    Below = true
	WithoutBelow Below = false
)

func (b Below) flag() uint {
	if b {
		return unix.AT_RECURSIVE
	}
	return 0
}

// Hold opens a detached mount of m's source. Nobody sees it until it is moved into place. It is read-only if
// m is, and allows no devices and no set-user-ID programs. It is private: mounts below the source that come later
// are not below it, and mounts below it do not appear at the source.
func Hold(m *driverpb.Mount, below Below) (fd int, file bool, err error) {
	if fd, file, err = Clone(m, below); err != nil {
		return -1, false, err
	}
	attr := &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NODEV, Propagation: unix.MS_PRIVATE}
	if m.GetReadOnly() {
		attr.Attr_set |= unix.MOUNT_ATTR_RDONLY
	}
	if err := unix.MountSetattr(fd, "", unix.AT_EMPTY_PATH|below.flag(), attr); err != nil {
		_ = unix.Close(fd)
		return -1, false, fmt.Errorf("source %s read-only: %w", m.GetSource(), err)
	}
	return fd, file, nil
}

// Clone is like [Hold], but the mount has the flags and the propagation of its source. It works before Linux 5.12.
func Clone(m *driverpb.Mount, below Below) (fd int, file bool, err error) {
	if t := m.GetTarget(); !filepath.IsAbs(t) || filepath.Clean(t) != t || t == "/" || strings.IndexByte(t, 0) >= 0 {
		return -1, false, errors.New("not an absolute, clean path below the root")
	}
	dir, name, emptyPath := unix.AT_FDCWD, m.GetSource(), 0
	if m.GetNoSymlinks() {
		source, err := OpenNoSymlinks(name)
		if err != nil {
			return -1, false, err
		}
		defer source.Close()
		dir, name, emptyPath = int(source.Fd()), "", unix.AT_EMPTY_PATH
	}
	var st unix.Stat_t
	if err := unix.Fstatat(dir, name, &st, emptyPath); err != nil {
		return -1, false, fmt.Errorf("source %s: %w", m.GetSource(), err)
	}
	fd, err = unix.OpenTree(dir, name, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|below.flag()|uint(emptyPath))
	if err != nil {
		return -1, false, fmt.Errorf("source %s: %w", m.GetSource(), err)
	}
	return fd, st.Mode&unix.S_IFMT != unix.S_IFDIR, nil
}

// Namespace opens the mount namespace of the calling thread.
func Namespace() (int, error) {
	return unix.Open("/proc/thread-self/ns/mnt", unix.O_RDONLY|unix.O_CLOEXEC, 0)
}

// OffMainThread runs f on a thread that exits after it, so that f may change the state of the thread. It never
// uses the process's first thread: others see the process through it, and cgroup v1 charges the process's
// memory to it.
func OffMainThread(f func()) {
	done := make(chan struct{})
	var attempt func()
	attempt = func() {
		runtime.LockOSThread() // without an unlock the thread exits with its goroutine
		if unix.Gettid() != unix.Getpid() {
			defer close(done)
			f()
			return
		}
		// This goroutine holds the first thread, so the next one gets another.
		go attempt()
		<-done
		runtime.UnlockOSThread()
	}
	go attempt()
	<-done
}
