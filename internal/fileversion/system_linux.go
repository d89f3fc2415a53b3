package fileversion

import (
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/internal/filelock"
	"github.com/sheaf-run/agent/internal/netfs"
)

func hasWeakKey(path string, info fs.FileInfo, s State) bool {
	switch netfs.Type(path, info) {
	case unix.TMPFS_MAGIC, unix.RAMFS_MAGIC, unix.MSDOS_SUPER_MAGIC, unix.EXFAT_SUPER_MAGIC:
		return true
	case unix.FUSE_SUPER_MAGIC, unix.V9FS_MAGIC, unix.SQUASHFS_MAGIC, unix.EROFS_SUPER_MAGIC_V1, unix.ISOFS_SUPER_MAGIC:
		return s.Changed == s.Modified // it may have no change time of its own
	}
	return false
}

// ProtectMappings has the next write through a mapping move the change time. Linux does that only when a clean page becomes dirty. It is
// the part of [Settle] for a caller that awaits the clock itself.
func ProtectMappings(f *os.File, info fs.FileInfo) {
	conn, err := f.SyscallConn()
	if err != nil { // it is closed, so reading it fails too
		return
	}
	_ = conn.Control(func(descriptor uintptr) {
		fd := int(descriptor)
		// A file system that rejects these calls has no dirty pages, or shows the error to the writer.
		if netfs.Type(f.Name(), info) == unix.OVERLAYFS_SUPER_MAGIC { // its leases miss mappings, and the other call misses its pages
			_ = unix.Fdatasync(fd)
		} else if hasWriter, isCertain := filelock.HasWriter(fd); hasWriter || !isCertain {
			_ = unix.SyncFileRange(fd, 0, 0, unix.SYNC_FILE_RANGE_WAIT_BEFORE|unix.SYNC_FILE_RANGE_WRITE)
		}
	})
}
