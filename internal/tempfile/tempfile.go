// Package tempfile creates files that disappear when they are closed, also if the process is killed.
package tempfile

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
)

// Create creates such a file in dir, or for "" in the default directory.
func Create(dir string) (*os.File, error) {
	f, err := create(filepath.Join(cmp.Or(dir, os.TempDir()), "sheaf-"+rand.Text()), os.O_RDWR|os.O_CREATE|os.O_EXCL)
	if err != nil {
		return nil, fmt.Errorf("create a temporary file: %w", err)
	}
	return f, nil
}
