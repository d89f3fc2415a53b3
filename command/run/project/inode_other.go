//go:build !unix

package project

import "io/fs"

// inode is unknown here, so only the size and the modification time identify a file.
func inode(fs.FileInfo) uint64 { return 0 }
