package mount

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/beneath"
)

// OpenNoSymlinks opens the source of a mount with no_symlinks, with O_PATH. The task must get this very directory: by the time of a
// second lookup, the path may lead to another.
func OpenNoSymlinks(source string) (*os.File, error) {
	fd, err := beneath.OpenDir(source)
	if errors.Is(err, unix.ENOTDIR) {
		return nil, ReplacedError(source)
	}
	if err != nil {
		return nil, fmt.Errorf("source %s: %w", source, err)
	}
	return os.NewFile(uintptr(fd), source), nil
}

// ReplacedError returns the error for a source with no_symlinks whose path has changed.
func ReplacedError(source string) error {
	return fmt.Errorf("a directory in the path %q was replaced during the run: run the job again on files that do not change", source)
}
