//go:build unix

package move

import (
	"golang.org/x/sys/unix"
)

// setLinkTime sets the times of a link itself.
func setLinkTime(name string, ns int64) {
	t := unix.NsecToTimespec(ns)
	_ = unix.UtimesNanoAt(unix.AT_FDCWD, name, []unix.Timespec{t, t}, unix.AT_SYMLINK_NOFOLLOW) // not every file system has them
}
