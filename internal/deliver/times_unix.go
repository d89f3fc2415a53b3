//go:build unix

package deliver

import (
	"golang.org/x/sys/unix"
)

// SetLinkTime sets the times of a link itself, in nanoseconds since 1970. 0 leaves them.
func SetLinkTime(name string, ns int64) {
	if t := unix.NsecToTimespec(ns); ns != 0 {
		_ = unix.UtimesNanoAt(unix.AT_FDCWD, name, []unix.Timespec{t, t}, unix.AT_SYMLINK_NOFOLLOW) // not every file system has them
	}
}
