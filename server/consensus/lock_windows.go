package consensus

import (
	"os"

	"golang.org/x/sys/windows"
)

// errLocked means that another process has locked the file.
const errLocked = windows.ERROR_LOCK_VIOLATION

// tryLock locks a file until it is closed, or returns errLocked.
func tryLock(f *os.File) error {
	return windows.LockFileEx(windows.Handle(f.Fd()), windows.LOCKFILE_EXCLUSIVE_LOCK|windows.LOCKFILE_FAIL_IMMEDIATELY, 0, 1, 0,
		&windows.Overlapped{})
}
