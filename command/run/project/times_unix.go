//go:build unix

package project

import "golang.org/x/sys/unix"

// setLinkTime sets the times of a link itself.
func setLinkTime(name string, ns int64) error {
	t := unix.NsecToTimespec(ns)
	return unix.UtimesNanoAt(unix.AT_FDCWD, name, []unix.Timespec{t, t}, unix.AT_SYMLINK_NOFOLLOW)
}
