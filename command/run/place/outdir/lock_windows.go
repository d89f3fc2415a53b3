package outdir

import (
	"errors"
	"os"
)

var errLocked = errors.New("another run holds the lock")

// lock creates a file that Windows does not let others remove until it is closed or the process dies.
func lock(path string) (*os.File, error) {
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, errLocked
	}
	return os.Create(path)
}
