//go:build unix

package inode

import (
	"io/fs"
	"syscall"
)

// Group returns the ID of a file's group, or -1.
func Group(info fs.FileInfo) int {
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return int(st.Gid)
	}
	return -1
}
