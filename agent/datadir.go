package agent

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/sheaf"
)

// checkDataDir creates the data directory if it is missing, and reports an unusable one before anything is opened in
// it.
func checkDataDir(dir string) error {
	if dir == "" {
		return nil
	}
	err := durable.MkdirAll(dir, 0o711)
	if err == nil {
		var f *os.File
		if f, err = os.CreateTemp(dir, ".writable-*"); err == nil {
			f.Close()
			err = os.Remove(f.Name())
		}
	}
	return dataDirError(dir, err)
}

// checkUsableDir is like checkDataDir, but only asks the kernel whether it could write.
func checkUsableDir(dir string) error {
	existing := dir
	info, err := os.Stat(existing)
	for errors.Is(err, fs.ErrNotExist) && existing != filepath.Dir(existing) {
		existing = filepath.Dir(existing)
		info, err = os.Stat(existing)
	}
	if err == nil && !info.IsDir() {
		err = fmt.Errorf("%s is not a directory", existing)
	}
	if err == nil {
		err = checkWritable(existing)
	}
	return dataDirError(dir, err)
}

func dataDirError(dir string, err error) error {
	if err == nil {
		return nil
	}
	return sheaf.Invalid.Errorf("data directory %s cannot be used", dir).WithCause(err).WithField("data_dir").
		WithHint("name a directory that the agent's user can write to")
}
