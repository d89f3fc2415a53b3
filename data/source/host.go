package source

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/sheaf-run/agent/internal/fsuser"
	"github.com/sheaf-run/agent/sheaf"
)

// StatHost is os.Stat for a path of the node that a job names. It reveals no more than a task of the job could see.
func (c Config) StatHost(name string) (info fs.FileInfo, err error) {
	err = c.asTask(name, func() (err error) {
		info, err = os.Stat(name)
		return err
	})
	return info, err
}

// OpenHost is like StatHost, to read a file or a directory. It does not wait for a FIFO.
func (c Config) OpenHost(name string) (f *os.File, err error) {
	err = c.asTask(name, func() (err error) {
		f, err = os.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
		return err
	})
	return f, err
}

// asTask accesses a path with the permissions of User, unless it leads to one of Hidden.
func (c Config) asTask(name string, use func() error) error {
	if len(c.Hidden) > 0 {
		resolved, err := filepath.EvalSymlinks(name)
		if err != nil || slices.ContainsFunc(c.Hidden, func(dir string) bool {
			dir, err := filepath.EvalSymlinks(dir)
			return err == nil && sheaf.PathWithin(resolved, dir)
		}) {
			return fs.ErrNotExist
		}
	}
	return c.AsUser(use)
}

// AsUser calls use with the file permissions of User.
func (c Config) AsUser(use func() error) error {
	if c.User == nil {
		return use()
	}
	user, err := c.User()
	if err != nil {
		return err
	}
	return fsuser.Do(user, use)
}
