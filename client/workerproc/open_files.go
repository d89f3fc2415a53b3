package workerproc

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

// leasesNeedServer lists the file systems that deny a lease for other reasons than a writer.
var leasesNeedServer = []uint32{unix.NFS_SUPER_MAGIC, unix.CIFS_SUPER_MAGIC, unix.SMB2_SUPER_MAGIC}

// FindOpenFile returns a file at or below a path that any process has open for writing, or "".
func FindOpenFile(root string) (found string) {
	_ = filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error { // what cannot be read is reported when it is collected
		if err == nil && d.Type().IsRegular() && hasWriter(path) {
			found = path
			return fs.SkipAll
		}
		return nil
	})
	return found
}

// hasWriter asks for a read lease, which the kernel denies while a file is open or mapped for writing.
func hasWriter(path string) bool {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd) // ends the lease
	_, err = unix.FcntlInt(uintptr(fd), unix.F_SETLEASE, unix.F_RDLCK)
	var st unix.Statfs_t
	return errors.Is(err, unix.EAGAIN) && unix.Fstatfs(fd, &st) == nil && !slices.Contains(leasesNeedServer, uint32(st.Type))
}
