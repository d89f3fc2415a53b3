//go:build unix

package result

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/internal/filelock"
)

// Errors of a full disk.
const (
	errFull  = unix.ENOSPC
	errQuota = unix.EDQUOT
)

// errNoPrivilege is the error for a link that the user may not create.
const errNoPrivilege = unix.EPERM

// errNoLinks is the error of disks without symbolic links, such as FAT.
const errNoLinks = unix.ENOTSUP

// noPoll saves the four system calls with which Go detects that it cannot poll a file. The flag has no other effect on files.
const noPoll = unix.O_NONBLOCK

// move renames a file of d to a name in another directory. Neither name has a slash.
func (d *directory) move(name string, to *directory, newName string) error {
	for {
		err := unix.Renameat(int(d.file.Fd()), name, int(to.file.Fd()), newName)
		if err == nil {
			return nil
		}
		if !errors.Is(err, unix.EINTR) {
			return &os.LinkError{Op: "rename", Old: d.name + "/" + name, New: to.name + "/" + newName, Err: err}
		}
	}
}

// tryLock locks a directory until unlock is called or the process ends. It returns errBusy if another writer has the lock.
// Where the file system has no locks, it succeeds.
func tryLock(dir string) (unlock func(), err error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if !filelock.Try(f, filelock.Exclusive) {
		f.Close()
		return nil, errBusy
	}
	return func() { f.Close() }, nil
}
