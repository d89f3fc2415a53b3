//go:build !linux

package source

import (
	"io/fs"
	"os"
)

// Only clients stamp files, and they need Linux.

func newInodeState(fs.FileInfo) inodeState { return inodeState{} }

func birthTime(*os.File) int64 { return 0 }

func sameFileSystem(*os.File, string) bool { return false }
