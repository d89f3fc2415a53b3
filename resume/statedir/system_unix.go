//go:build unix

package statedir

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// checkOwner rejects a directory, or a link to one, that another user may have prepared.
func checkOwner(dir string) error {
	for _, stat := range []func(string, *unix.Stat_t) error{unix.Lstat, unix.Stat} {
		var st unix.Stat_t
		if err := stat(dir, &st); err != nil {
			return &os.PathError{Op: "stat", Path: dir, Err: err}
		}
		if int(st.Uid) != os.Geteuid() {
			return fmt.Errorf("%s belongs to user %d", dir, st.Uid)
		}
	}
	return nil
}
