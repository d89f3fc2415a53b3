// Package filelock locks files, and tells whether the process that has made something may still be alive, on any machine.
//
// Some file systems have no locks, such as Lustre without its option flock. There every attempt to lock succeeds. On others a lock holds
// only on its own machine: that of any directory, and all on NFS with nolock. So whoever deletes what others have made needs a [Claim]
// or [MaySweep].
package filelock

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/workdir"
)

// Mode says whom a lock excludes.
type Mode int

// The modes.
const (
	Exclusive Mode = iota
	Shared
)

// Try locks a file until it is closed. It fails only if another process has the lock.
func Try(f *os.File, mode Mode) bool { return !errors.Is(lock(f, mode, false), errBusy) }

// Wait is like Try, but waits for the other process.
func Wait(f *os.File, mode Mode) { _ = lock(f, mode, true) }

// IsLinked reports whether an open file still has its name. The previous owner of its lock may have removed it.
func IsLinked(f *os.File) bool {
	opened, openedErr := f.Stat()
	named, namedErr := os.Stat(f.Name())
	return openedErr == nil && namedErr == nil && os.SameFile(opened, named)
}

// Check returns an error if files in a directory cannot be locked, as a database needs. setting is the variable or argument that chooses
// the directory. Any other problem with the directory is left to its user.
func Check(dir, setting string) error {
	f, err := os.CreateTemp(dir, ".lock-") // network file systems leave the locks of a directory to the local kernel
	if err == nil {
		defer os.Remove(f.Name())
		defer f.Close()
		err = lock(f, Exclusive, false)
	}
	if !errors.Is(err, errors.ErrUnsupported) && !errors.Is(err, syscall.ENOLCK) {
		return nil
	}
	return sheaf.Invalid.Errorf("cannot use %q: its file system has no locks", dir).WithCause(err).
		WithHintf("set %s to a directory on another file system, such as a local disk", setting)
}

// maxTurn is far longer than an append takes, and turnPoll is how often the next writer tries.
const maxTurn, turnPoll = 5 * time.Second, 5 * time.Millisecond

// AwaitTurn must precede the opening of a file for an append, which is not atomic between machines. It needs no locks, and takes over
// from a writer that was killed.
func AwaitTurn(path string) (end func()) {
	if !netfs.Has(filepath.Dir(path)) {
		return func() {}
	}
	turn := filepath.Join(filepath.Dir(path), workdir.LockPrefix+filepath.Base(path))
	var taken time.Time
	for since := time.Now(); time.Since(since) < maxTurn && errors.Is(os.Mkdir(turn, 0o777), fs.ErrExist); time.Sleep(turnPoll) {
		if info, err := netfs.Lstat(turn); err == nil && !info.ModTime().Equal(taken) {
			taken, since = info.ModTime(), time.Now()
		}
	}
	return func() { _ = os.Remove(turn) } // otherwise the next writer waits
}
