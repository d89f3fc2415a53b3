// Package filelock locks files. It recognizes file systems without locks, such as Lustre without its option flock, or NFS without its
// lock service.
package filelock

import (
	"errors"
	"os"
	"syscall"

	"github.com/sheaf-run/agent/sheaf"
)

// IsUnsupported reports whether flock has failed because the file system has no locks.
func IsUnsupported(err error) bool {
	return errors.Is(err, errors.ErrUnsupported) || errors.Is(err, syscall.ENOLCK)
}

// Check returns an error if files in a directory cannot be locked. setting is the variable or argument that chooses the directory.
// Any other problem with the directory is left to its user.
func Check(dir, setting string) error {
	err := probe(dir)
	if !IsUnsupported(err) {
		return nil
	}
	return sheaf.Invalid.Errorf("cannot use %q: its file system has no locks", dir).WithCause(err).
		WithHintf("set %s to a directory on another file system, such as a local disk", setting)
}

// IsLinked reports whether an open file still has its name. The previous owner of its lock may have removed it.
func IsLinked(f *os.File) bool {
	opened, openedErr := f.Stat()
	named, namedErr := os.Stat(f.Name())
	return openedErr == nil && namedErr == nil && os.SameFile(opened, named)
}
