package userfile

import (
	"io/fs"
	"os"
	"path/filepath"
)

// TreeSize returns the bytes of a file, or of the files in a directory. What cannot be read counts as empty.
func TreeSize(path string) (size int64) {
	info, err := os.Stat(path)
	if err != nil {
		return 0
	}
	if !info.IsDir() {
		return info.Size()
	}
	_ = filepath.Walk(path+"/", func(_ string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode().IsRegular() {
			size += info.Size()
		}
		return nil
	})
	return size
}
