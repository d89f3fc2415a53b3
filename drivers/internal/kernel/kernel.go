// Package kernel probes for the newer system calls that drivers use. HPC sites run Linux 4.18 with backports, so a version number says
// nothing. Each probe passes an invalid descriptor, and so has no effect.
package kernel

import (
	"sync"

	"golang.org/x/sys/unix"
)

// HasOpenat2 reports whether the kernel has openat2 (Linux 5.6).
var HasOpenat2 = sync.OnceValue(func() bool {
	_, err := unix.Openat2(-1, ".", &unix.OpenHow{})
	return err == unix.EBADF
})

// HasEpollPwait2 reports whether the kernel has epoll_pwait2. Linux 5.11 added that, and overlays in user namespaces.
var HasEpollPwait2 = sync.OnceValue(func() bool {
	_, _, errno := unix.Syscall6(unix.SYS_EPOLL_PWAIT2, ^uintptr(0), 0, 0, 0, 0, 0)
	return errno != unix.ENOSYS
})

// HasMountSetattr reports whether the kernel has mount_setattr (Linux 5.12), and lets this process use it.
var HasMountSetattr = sync.OnceValue(func() bool {
	return unix.MountSetattr(-1, "", unix.AT_EMPTY_PATH, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY}) == unix.EBADF
})
