package source

import (
	"errors"
	"runtime"

	"golang.org/x/sys/unix"
)

// checkAsUser asks the kernel whether a user, with only the group of the same number, may read rel below root.
func checkAsUser(user uint32, root, rel string) error {
	dir, err := unix.Open(root, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(dir) }()
	return asUser(user, func() error { return unix.Faccessat2(dir, rel, unix.R_OK, unix.AT_EACCESS|unix.AT_SYMLINK_NOFOLLOW) })
}

// asUser calls use with the permissions of a user for files.
func asUser(user uint32, use func() error) error {
	// The calls below affect only this thread.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	groups, err := unix.Getgroups()
	if err == nil {
		err = unix.Setgroups(nil)
	}
	if err != nil {
		return err
	}
	gid, _ := unix.SetfsgidRetGid(int(user))
	uid, _ := unix.SetfsuidRetUid(int(user))
	err = use()
	// These calls report no errors, only the previous ID.
	actual, _ := unix.SetfsuidRetUid(uid)
	if _ = unix.Setfsgid(gid); actual != int(user) {
		err = errors.New("the agent cannot act as another user")
	}
	return errors.Join(err, unix.Setgroups(groups))
}
