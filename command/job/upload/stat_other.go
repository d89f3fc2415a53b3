//go:build !linux && !darwin

package upload

import (
	"io/fs"
	"os"
)

const openFlags = os.O_RDONLY

func statOf(info fs.FileInfo) fileStat {
	return fileStat{size: info.Size(), mtime: info.ModTime().UnixNano(), ctime: info.ModTime().UnixNano()}
}
