//go:build !unix

package userfile

import (
	"io/fs"
)

// Inode returns 0: the number is unknown here.
func Inode(fs.FileInfo) uint64 { return 0 }

// Links returns 1: the number of names is unknown here.
func Links(fs.FileInfo) int { return 1 }
