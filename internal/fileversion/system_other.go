//go:build !linux

package fileversion

import (
	"io/fs"
	"os"
)

func protectMappings(*os.File, fs.FileInfo) error { return nil }
