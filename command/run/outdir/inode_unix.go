//go:build unix

package outdir

import (
	"io/fs"
	"syscall"
)

// inode returns the number of a file within its file system, or 0.
func inode(info fs.FileInfo) uint64 {
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		return stat.Ino
	}
	return 0
}
