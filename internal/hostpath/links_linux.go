package hostpath

import (
	"errors"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// EvalLinks is like [filepath.EvalSymlinks], but needs only one lookup for an absolute path without links.
func EvalLinks(p string) (string, error) {
	if filepath.IsAbs(p) {
		how := unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_SYMLINKS}
		switch fd, err := unix.Openat2(unix.AT_FDCWD, p, &how); {
		case err == nil:
			return filepath.Clean(p), unix.Close(fd)
		case errors.Is(err, unix.ENOENT): // it has met no link before
			return "", err
		}
	}
	return filepath.EvalSymlinks(p)
}
