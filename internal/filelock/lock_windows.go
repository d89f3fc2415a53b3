package filelock

import (
	"os"

	"golang.org/x/sys/windows"
)

// errBusy is the error of lock if another process has the file.
const errBusy = windows.ERROR_LOCK_VIOLATION

// lock locks a byte beyond the content, which others read.
func lock(f *os.File, mode Mode, waits bool) error {
	var flags uint32
	if mode == Exclusive {
		flags |= windows.LOCKFILE_EXCLUSIVE_LOCK
	}
	if !waits {
		flags |= windows.LOCKFILE_FAIL_IMMEDIATELY
	}
	return windows.LockFileEx(windows.Handle(f.Fd()), flags, 0, 1, 0, &windows.Overlapped{OffsetHigh: 1})
}

func mayBeRunning(pid int) bool {
	p, err := os.FindProcess(pid)
	return err == nil && p.Release() == nil
}
