//go:build !linux

package source

import "os"

// Only clients stamp files, and they need Linux.

func birthTime(*os.File) int64 { return 0 }

func sameFileSystem(*os.File, string) bool { return false }
