//go:build unix

package agent

import (
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/sheaf"
)

// checkDataOwner rejects changes to the directory of a server or client by anyone but its owner, who could not read the new files.
func checkDataOwner(dir string) error {
	info, err := os.Stat(dir)
	if err != nil {
		return nil //nolint:nilerr // the caller explains a missing directory
	}
	owner := int(info.Sys().(*syscall.Stat_t).Uid)
	if owner == os.Geteuid() || owner == 0 { // root can read everything
		return nil
	}
	return sheaf.Invalid.Errorf("%s belongs to user %d, who could not read the files that this command writes", dir, owner).
		WithField("-data-dir").WithHintf("run it as that user, with sudo -u '#%d'; if the agent runs as you, chown the directory", owner)
}

// checkWritable returns an error unless this process may create files in a directory.
func checkWritable(dir string) error { return unix.Access(dir, unix.W_OK|unix.X_OK) }
