package place

import (
	"os"
	"path/filepath"
	"time"

	"github.com/sheaf-run/agent/internal/deliver"
	"github.com/sheaf-run/agent/sheaf/workdir"
)

// Failed is the directory in which -keep-failed keeps the files of a run's failed tasks. It is created with its first file.
type Failed struct {
	parent string
	Dir    string // "" until it exists
	Files  int
}

// Keep calls write with a free path for the name that a file would have had.
func (f *Failed) Keep(name string, write func(path string) error) error {
	if f.Dir == "" {
		dir := deliver.FreePath(filepath.Join(f.parent, workdir.FailedName(time.Now())))
		if err := os.MkdirAll(dir, 0o777); err != nil {
			return err
		}
		deliver.HideFromGit(dir)
		f.Dir = dir
	}
	path := deliver.FreePath(filepath.Join(f.Dir, name))
	err := os.MkdirAll(filepath.Dir(path), 0o777)
	if err == nil {
		err = write(path)
	}
	if err == nil {
		f.Files++
	}
	return err
}

// NewFailed returns the directory for a run: in -o if that is on this machine, and otherwise in the working directory.
func (o *Out) NewFailed() *Failed {
	if o.Dir == nil || o.bucket != nil {
		return &Failed{}
	}
	return &Failed{parent: o.Dir.Path("")}
}
