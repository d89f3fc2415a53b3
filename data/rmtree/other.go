//go:build !linux

package rmtree

import (
	"io/fs"
	"os"
	"path/filepath"
)

// Tree deletes a tree, even if tasks have left read-only directories in it.
func Tree(path string) error {
	if os.RemoveAll(path) == nil {
		return nil
	}
	_ = filepath.WalkDir(path, func(name string, e fs.DirEntry, err error) error {
		if err == nil && e.IsDir() {
			_ = os.Chmod(name, 0o700) // the removal reports the error
		}
		return nil
	})
	return os.RemoveAll(path)
}
