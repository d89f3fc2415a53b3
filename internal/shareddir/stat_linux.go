package shareddir

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	zfsMagic, lustreMagic, gpfsMagic = 0x2fc12fc1, 0x0bd00bd0, 0x47504653

	bootIDFile = "/proc/sys/kernel/random/boot_id"
)

func (d *Dir) addSystem(info fs.FileInfo) {
	var stat unix.Statfs_t
	if unix.Statfs(string(d.Path), &stat) != nil {
		return
	}
	st := info.Sys().(*syscall.Stat_t)
	d.Type, d.Device = uint32(stat.Type), st.Dev
	d.changed, _ = st.Ctim.Unix()
	switch d.Type { // FUSE, SMB and others may invent inode numbers for each mount
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC, zfsMagic, unix.TMPFS_MAGIC:
		d.Local, d.Inode = true, st.Ino
	case unix.OVERLAYFS_SUPER_MAGIC:
		d.Local = true
	case unix.NFS_SUPER_MAGIC, unix.CEPH_SUPER_MAGIC, lustreMagic, gpfsMagic:
		d.Inode = st.Ino
	}
	var system unix.Sysinfo_t
	// Some containers mount an ID of their own there.
	if unix.Statfs(bootIDFile, &stat) == nil && stat.Type == unix.PROC_SUPER_MAGIC && unix.Sysinfo(&system) == nil {
		id, _ := os.ReadFile(bootIDFile) // then it is unknown
		d.Boot, d.booted = strings.TrimSpace(string(id)), d.Seen-system.Uptime
	}
}

// refresh has a network file system fetch the attributes of a path and its parents, and so drop the lookups that it has cached for them.
func refresh(path string) {
	if parent := filepath.Dir(path); parent != path {
		refresh(parent)
	}
	_ = unix.Statx(unix.AT_FDCWD, path, unix.AT_STATX_FORCE_SYNC, unix.STATX_BASIC_STATS, new(unix.Statx_t)) // the next lookup reports it
}
