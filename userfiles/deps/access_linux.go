package deps

import "golang.org/x/sys/unix"

// mayAccess reports whether this thread may read or enter a path.
func mayAccess(path string, access uint32) bool {
	return unix.Faccessat(unix.AT_FDCWD, path, access, unix.AT_EACCESS) == nil
}
