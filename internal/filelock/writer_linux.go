package filelock

import (
	"errors"
	"slices"

	"golang.org/x/sys/unix"
)

// This file finds out whether a file has a writer, by asking the kernel for a read lease.

// needServer lists the file systems that deny a lease for other reasons than a writer.
var needServer = []uint32{unix.NFS_SUPER_MAGIC, unix.CIFS_SUPER_MAGIC, unix.SMB2_SUPER_MAGIC}

// HasWriter reports whether any process has a file open or mapped for writing. Only the owner can be certain, and not on every file
// system. fd is open for reading.
func HasWriter(fd int) (open, certain bool) {
	var st unix.Statfs_t
	if unix.Fstatfs(fd, &st) != nil || slices.Contains(needServer, uint32(st.Type)) {
		return false, false
	}
	_, err := unix.FcntlInt(uintptr(fd), unix.F_SETLEASE, unix.F_RDLCK) // a writer that comes now causes SIGIO, which Go ignores
	if err == nil {
		_, _ = unix.FcntlInt(uintptr(fd), unix.F_SETLEASE, unix.F_UNLCK) // writers would wait for it
	}
	open = errors.Is(err, unix.EAGAIN)
	return open, open || err == nil
}
