package workerproc

import (
	"errors"
	"io/fs"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/beneath"
)

// leasesNeedServer lists the file systems that deny a lease for other reasons than a writer.
var leasesNeedServer = []uint32{unix.NFS_SUPER_MAGIC, unix.CIFS_SUPER_MAGIC, unix.SMB2_SUPER_MAGIC}

// FindOpenFile returns a file at or below a path that any process has open for writing, or "".
func FindOpenFile(root string) (found string) {
	_ = beneath.Walk(root, func(e beneath.Entry, kind fs.FileMode) error { // what cannot be read is reported when it is collected
		if kind.IsRegular() && HasWriter(e) {
			found = e.Path
			return fs.SkipAll
		}
		return nil
	})
	return found
}

// HasWriter reports whether a file is open or mapped for writing. The kernel then denies a read lease.
func HasWriter(e beneath.Entry) bool {
	fd, err := e.Open(unix.O_RDONLY, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd) // ends the lease
	_, err = unix.FcntlInt(uintptr(fd), unix.F_SETLEASE, unix.F_RDLCK)
	var st unix.Statfs_t
	return errors.Is(err, unix.EAGAIN) && unix.Fstatfs(fd, &st) == nil && !slices.Contains(leasesNeedServer, uint32(st.Type))
}
