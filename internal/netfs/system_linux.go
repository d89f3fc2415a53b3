package netfs

import (
	"cmp"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

const lustreMagic, gpfsMagic, beegfsMagic, panfsMagic, wekaMagic = 0x0bd00bd0, 0x47504653, 0x19830326, 0xaad7aaea, 0x18031977

var networkTypes = []uint32{unix.NFS_SUPER_MAGIC, unix.CIFS_SUPER_MAGIC, unix.SMB2_SUPER_MAGIC, unix.CEPH_SUPER_MAGIC,
	unix.AFS_SUPER_MAGIC, unix.V9FS_MAGIC, unix.FUSE_SUPER_MAGIC, lustreMagic, gpfsMagic, beegfsMagic, panfsMagic, wekaMagic}

func isNetworkType(magic uint32) bool { return slices.Contains(networkTypes, magic) }

func findType(path string) uint32 {
	var stat unix.Statfs_t
	for unix.Statfs(path, &stat) != nil && path != filepath.Dir(path) { // it has just vanished
		path = filepath.Dir(path)
	}
	return uint32(stat.Type)
}

// MountPoint returns where the file system of a path is mounted.
func MountPoint(path string) (dir string) {
	path, _ = filepath.Abs(path)
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		path = resolved
	}
	mounts, _ := mountinfo.GetMounts(mountinfo.ParentsFilter(path)) // without /proc there are none
	for _, m := range mounts {
		if len(m.Mountpoint) > len(dir) && strings.HasPrefix(path+"/", strings.TrimSuffix(m.Mountpoint, "/")+"/") {
			dir = m.Mountpoint
		}
	}
	return cmp.Or(dir, filepath.Dir(path))
}

// networkNames are those types in the table of mounts, and autofs, which may mount one at any time.
var networkNames = strings.Fields("nfs nfs4 cifs smb3 ceph afs 9p fuse fuseblk virtiofs lustre gpfs beegfs panfs wekafs autofs")

// IsAnyMounted reports whether this machine may have a network file system. It queries no server.
func IsAnyMounted() bool {
	mounts, err := mountinfo.GetMounts(nil)
	return err != nil || slices.ContainsFunc(mounts, func(m *mountinfo.Info) bool {
		kind, _, _ := strings.Cut(m.FSType, ".")
		return slices.Contains(networkNames, kind) && !strings.HasPrefix(m.Mountpoint, "/proc/")
	})
}

func device(info fs.FileInfo) uint64 { return info.Sys().(*syscall.Stat_t).Dev }

// refresh fetches the attributes of a path, and reports whether it exists.
func refresh(path string, follow bool) bool {
	flags := unix.AT_STATX_FORCE_SYNC
	if !follow {
		flags |= unix.AT_SYMLINK_NOFOLLOW
	}
	return unix.Statx(unix.AT_FDCWD, path, flags, unix.STATX_BASIC_STATS, new(unix.Statx_t)) == nil
}

func openLocalProbe() (*os.File, error) {
	fd, err := unix.MemfdCreate("clock", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), "clock"), nil
}

// Touch sets the modification time of a file by the clock of its file system.
func Touch(path string) error { return unix.UtimesNano(path, nil) }

// describeMount returns the type and the options of a device's file system, or "".
func describeMount(device uint64) (kind, options string) {
	mounts, _ := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) { // without /proc there are none
		isMatch := unix.Mkdev(uint32(m.Major), uint32(m.Minor)) == device
		return !isMatch, isMatch
	})
	if len(mounts) == 0 {
		return "", ""
	}
	return mounts[0].FSType, mounts[0].VFSOptions
}
