package source

import (
	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/internal/fsuser"
)

// checkAsUser asks the kernel whether a user, with only the group of the same number, may read rel below root.
func checkAsUser(user uint32, root, rel string) error {
	dir, err := unix.Open(root, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(dir) }()
	return fsuser.Do(user, func() error { return unix.Faccessat2(dir, rel, unix.R_OK, unix.AT_EACCESS|unix.AT_SYMLINK_NOFOLLOW) })
}
