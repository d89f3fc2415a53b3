//go:build unix

package filelock

import (
	"os"

	"golang.org/x/sys/unix"
)

// probe locks a new file. Locking the directory would prove nothing: network file systems leave that to the local kernel.
func probe(dir string) error {
	f, err := os.CreateTemp(dir, ".lock-")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	defer f.Close()
	return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
}
