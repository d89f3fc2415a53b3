//go:build !unix

package userfile

import (
	"io/fs"
)

// Inode returns 0: the number is unknown here.
func Inode(fs.FileInfo) uint64 { return 0 }
