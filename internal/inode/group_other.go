//go:build !unix

package inode

import "io/fs"

// Group returns -1: files have no groups.
func Group(fs.FileInfo) int { return -1 }
