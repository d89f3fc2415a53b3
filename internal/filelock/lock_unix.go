//go:build unix

package filelock

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// errBusy is the error of lock if another process has the file.
const errBusy = unix.EWOULDBLOCK

// lock is the system call. Tests replace it.
var lock = func(f *os.File, mode Mode, waits bool) (err error) {
	how := unix.LOCK_EX
	if mode == Shared {
		how = unix.LOCK_SH
	}
	if !waits {
		how |= unix.LOCK_NB
	}
	for err = unix.EINTR; errors.Is(err, unix.EINTR); {
		err = unix.Flock(int(f.Fd()), how)
	}
	return err
}

func mayBeRunning(pid int) bool { return !errors.Is(unix.Kill(pid, 0), unix.ESRCH) }
