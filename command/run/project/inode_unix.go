//go:build unix

package project

import (
	"io/fs"
	"syscall"
)

func inode(info fs.FileInfo) uint64 {
	st, _ := info.Sys().(*syscall.Stat_t)
	return st.Ino
}
