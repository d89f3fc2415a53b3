package fsuser

import (
	"errors"
	"runtime"

	"golang.org/x/sys/unix"
)

func switched(user uint32, use func() error) error {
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
	_ = unix.Setfsgid(gid)
	if actual != int(user) {
		err = errors.New("the agent cannot act as another user")
	}
	return errors.Join(err, unix.Setgroups(groups))
}
