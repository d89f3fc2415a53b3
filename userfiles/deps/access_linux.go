package deps

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// noPoll saves the system calls with which Go detects that it cannot poll a file.
const noPoll = syscall.O_NONBLOCK

// mayAccess reports whether this thread may read or enter a path.
func mayAccess(path string, access uint32) bool {
	return unix.Faccessat(unix.AT_FDCWD, path, access, unix.AT_EACCESS) == nil
}
