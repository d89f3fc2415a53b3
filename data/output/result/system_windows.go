package result

import (
	"errors"
	"path/filepath"

	"golang.org/x/sys/windows"
)

// Errors of a full disk.
const (
	errFull  = windows.ERROR_DISK_FULL
	errQuota = windows.ERROR_HANDLE_DISK_FULL
)

// errNoPrivilege is the error for a link that the user may not create: only administrators and, in developer mode,
// everybody may.
const errNoPrivilege = windows.ERROR_PRIVILEGE_NOT_HELD

// errNoLinks is the error of disks without symbolic links, such as FAT.
const errNoLinks = windows.ERROR_INVALID_FUNCTION

// noPoll is a flag for opening files that only other systems need.
const noPoll = 0

// move renames a file of d to a name in another directory.
func (d *directory) move(name string, to *directory, newName string) error {
	return d.top.Rename(filepath.Join(d.name, name), filepath.Join(to.name, newName))
}

// tryLock locks a directory until unlock is called or the process ends. It returns errBusy if another writer has the lock.
// Where the lock file cannot be created, it succeeds.
func tryLock(dir string) (unlock func(), err error) {
	name, err := windows.UTF16PtrFromString(filepath.Join(dir, ".sheaf-lock"))
	if err != nil {
		return nil, err
	}
	h, err := windows.CreateFile(name, windows.GENERIC_WRITE, 0, nil, windows.OPEN_ALWAYS, windows.FILE_FLAG_DELETE_ON_CLOSE, 0)
	switch {
	case err == nil:
		return func() { _ = windows.CloseHandle(h) }, nil
	case errors.Is(err, windows.ERROR_SHARING_VIOLATION):
		return nil, errBusy
	}
	return func() {}, nil
}
