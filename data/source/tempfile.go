package source

import (
	"errors"
	"fmt"
	"os"
)

// CreateUnlinked creates a temporary file in dir that has no name, so that it disappears when it is closed.
func CreateUnlinked(dir string) (*os.File, error) {
	f, err := os.CreateTemp(dir, "spool-*")
	if err == nil {
		if err = os.Remove(f.Name()); err == nil {
			return f, nil
		}
		err = errors.Join(err, f.Close())
	}
	return nil, fmt.Errorf("create a temporary file: %w", err)
}
