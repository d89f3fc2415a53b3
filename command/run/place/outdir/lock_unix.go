//go:build unix

package outdir

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

var errLocked = errors.New("another run holds the lock")

// flock is the system call. Tests replace it.
var flock = unix.Flock

// lock creates a file and locks it until it is closed or the process dies.
func lock(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|unix.O_NOFOLLOW, 0o600)
	if err != nil {
		return nil, err
	}
	err = flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	isHeld := errors.Is(err, unix.EWOULDBLOCK)
	if err != nil && !isHeld { // the file system has no locks
		isHeld = !claim(f)
	}
	if isHeld {
		return nil, errors.Join(errLocked, f.Close())
	}
	if _, err := os.Lstat(path); err != nil { // the previous holder has removed it
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// claim stands in for a lock on a file system that has none. It writes the name of this process into the file, unless that names one which
// may be alive. So only a run on the same host removes what a killed one has left.
func claim(f *os.File) bool {
	host, _ := os.Hostname() // then all hosts are alike
	var ownerHost string
	var pid int
	if _, err := fmt.Fscanf(f, "%q %d", &ownerHost, &pid); err == nil {
		if ownerHost != host || !errors.Is(unix.Kill(pid, 0), unix.ESRCH) {
			return false
		}
	}
	_, err := f.WriteAt(fmt.Appendf(nil, "%q %d\n", host, os.Getpid()), 0)
	return err == nil && f.Sync() == nil
}
