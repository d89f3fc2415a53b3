package scratch

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/internal/filelock"
)

// measure reads the type and the free space of a location's file system. The location may be missing.
func measure(path string) (location, error) {
	p := location{path: path}
	var st unix.Statfs_t
	err := unix.Statfs(path, &st)
	for dir := path; errors.Is(err, unix.ENOENT) && filepath.Dir(dir) != dir; {
		dir = filepath.Dir(dir)
		err = unix.Statfs(dir, &st)
	}
	if err != nil {
		return p, fmt.Errorf("measure the file system of %s: %w", path, err)
	}
	p.free = int64(st.Bavail) * st.Bsize
	p.inRAM = slices.Contains([]int64{unix.TMPFS_MAGIC, unix.RAMFS_MAGIC}, st.Type)
	return p, nil
}

// lockDir locks a directory of this user until the file is closed or the program exits. It returns errInUse if another
// program has locked the directory, or deleted it before the lock.
func lockDir(path string) (*os.File, error) {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	switch {
	case errors.Is(err, unix.ENOENT), errors.Is(err, unix.EACCES), errors.Is(err, unix.ENOTDIR), errors.Is(err, unix.ELOOP):
		return nil, errInUse // it is gone, belongs to another user, or is not one of these directories
	case err != nil:
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	f := os.NewFile(uintptr(fd), path)
	var stat unix.Stat_t
	if unix.Fstat(fd, &stat) != nil || int(stat.Uid) != os.Geteuid() || !filelock.Try(f, filelock.Exclusive) || !filelock.IsLinked(f) {
		f.Close()
		return nil, errInUse
	}
	return f, nil
}

// AllowsPrograms reports whether the file system is mounted without noexec.
func (d *Dir) AllowsPrograms() bool {
	var st unix.Statfs_t
	return unix.Statfs(d.Path, &st) == nil && st.Flags&unix.ST_NOEXEC == 0
}
