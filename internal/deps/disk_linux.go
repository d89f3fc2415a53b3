package deps

import (
	"io/fs"
	"path/filepath"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// noPoll saves the system calls with which Go detects that it cannot poll a file.
const noPoll = syscall.O_NONBLOCK

func inodeState(info fs.FileInfo) (number uint64, changed int64) {
	st, _ := info.Sys().(*syscall.Stat_t)
	return st.Ino, st.Ctim.Nano()
}

// mayAccess reports whether this thread may read or enter a path.
func mayAccess(path string, access uint32) bool {
	return unix.Faccessat(unix.AT_FDCWD, path, access, unix.AT_EACCESS) == nil
}

// Refresh has a network file system fetch the attributes of a path, and of its directory, which drops a cached absence.
func Refresh(path string) {
	for _, name := range []string{filepath.Dir(path), path} {
		const flags = unix.AT_STATX_FORCE_SYNC | unix.AT_SYMLINK_NOFOLLOW
		_ = unix.Statx(unix.AT_FDCWD, name, flags, unix.STATX_BASIC_STATS, new(unix.Statx_t)) // the next lookup reports it
	}
}

const lustreMagic, gpfsMagic, beegfsMagic, panfsMagic, wekaMagic = 0x0bd00bd0, 0x47504653, 0x19830326, 0xaad7aaea, 0x18031977

var networkTypes = []uint32{unix.NFS_SUPER_MAGIC, unix.CIFS_SUPER_MAGIC, unix.SMB2_SUPER_MAGIC, unix.CEPH_SUPER_MAGIC,
	unix.AFS_SUPER_MAGIC, unix.V9FS_MAGIC, unix.FUSE_SUPER_MAGIC, lustreMagic, gpfsMagic, beegfsMagic, panfsMagic, wekaMagic}

// IsOnNetwork reports whether a directory, or the nearest one above it that exists, is on a network file system.
func IsOnNetwork(dir string) bool {
	var stat unix.Statfs_t
	for unix.Statfs(dir, &stat) != nil && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
	}
	return slices.Contains(networkTypes, uint32(stat.Type))
}
