package source

import (
	"os"

	"golang.org/x/sys/unix"
)

// birthTime returns when a file was created, in ns since 1970, or 0 if its file system does not record that. It distinguishes a new file
// from a deleted one with the same inode number.
func birthTime(f *os.File) int64 {
	var st unix.Statx_t
	if unix.Statx(int(f.Fd()), "", unix.AT_EMPTY_PATH, unix.STATX_BTIME, &st) != nil || st.Mask&unix.STATX_BTIME == 0 {
		return 0
	}
	return nanoseconds(st.Btime)
}

func nanoseconds(t unix.StatxTimestamp) int64 { return t.Sec*1e9 + int64(t.Nsec) }

// sameFileSystem reports whether a file may be hard-linked into dir. It does not compare devices, because on overlayfs those of
// files and directories differ.
func sameFileSystem(f *os.File, dir string) bool {
	var a, b unix.Statfs_t
	return unix.Fstatfs(int(f.Fd()), &a) == nil && unix.Statfs(dir, &b) == nil && a.Type == b.Type && a.Fsid == b.Fsid
}
