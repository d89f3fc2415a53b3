package exec

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// linkEnvironments links directories into the working directory under their names. A file of the job takes precedence.
func (c *child) linkEnvironments(dirs []string) error {
	c.environments = dirs
	for _, dir := range dirs {
		if err := os.Symlink(dir, filepath.Join(c.dir, filepath.Base(dir))); err != nil && !errors.Is(err, fs.ErrExist) {
			return fmt.Errorf("link environment: %w", err)
		}
	}
	return nil
}

// unlinkEnvironments removes the links that the program has not replaced. They are neither outputs nor files that it left.
func (c *child) unlinkEnvironments() {
	for _, dir := range c.environments {
		link := filepath.Join(c.dir, filepath.Base(dir))
		if target, _ := os.Readlink(link); target == dir {
			_ = os.Remove(link) // it is then reported like any other link
		}
	}
}
