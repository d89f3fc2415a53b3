package result

import (
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// createUnnamed creates a file for dir that vanishes when it is closed, unless linkTo has given it a name.
func createUnnamed(dir *directory) (*os.File, error) {
	fd, err := unix.Openat(int(dir.file.Fd()), ".", unix.O_TMPFILE|unix.O_WRONLY|unix.O_CLOEXEC, 0o644)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), dir.Name()), nil
}

// linkTo hard-links an open file into dir. The descriptor refers to the file itself, whatever happened to its path.
func linkTo(f *os.File, dir *directory, name string) error {
	from, to := int(f.Fd()), int(dir.file.Fd())
	if unix.Linkat(from, "", to, name, unix.AT_EMPTY_PATH) == nil { // before Linux 6.10 only root may do this
		return nil
	}
	return unix.Linkat(unix.AT_FDCWD, "/proc/self/fd/"+strconv.Itoa(from), to, name, unix.AT_SYMLINK_FOLLOW)
}
