//go:build !linux

package fileversion

import (
	"io/fs"
	"os"
)

// ProtectMappings does nothing: only Linux is known to need it.
func ProtectMappings(*os.File, fs.FileInfo) {}
