//go:build unix

package consensus

import (
	"os"

	"golang.org/x/sys/unix"
)

// errLocked means that another process has locked the file.
const errLocked = unix.EWOULDBLOCK

// tryLock locks a file until it is closed, or returns errLocked.
func tryLock(f *os.File) error { return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) }
