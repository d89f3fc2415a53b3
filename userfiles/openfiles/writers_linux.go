package openfiles

import (
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/internal/filelock"
)

// scanLifetime is how long one scan of /proc serves, since a task may replace thousands of files.
const scanLifetime = time.Second

// Writers finds out whether files are open for writing.
type Writers struct {
	descriptors map[string][]string // the links in /proc, by the name of their file
	scanned     time.Time
}

// has reports whether a file is open or mapped for writing. Without a lease, the descriptors of the user's processes can show a writer,
// but not that there is none.
func (w *Writers) has(name string) (open, certain bool) {
	if fd, err := unix.Open(name, unix.O_RDONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0); err == nil {
		open, certain = filelock.HasWriter(fd)
		_ = unix.Close(fd) // only read
		if certain {
			return open, true
		}
	}
	return w.hasDescriptor(name), false
}

func (w *Writers) hasDescriptor(name string) bool {
	if time.Since(w.scanned) > scanLifetime {
		w.descriptors = map[string][]string{}
		links, _ := filepath.Glob("/proc/[0-9]*/fd/*") // the pattern is valid
		for _, link := range links {
			if target, err := os.Readlink(link); err == nil {
				w.descriptors[target] = append(w.descriptors[target], link)
			}
		}
		w.scanned = time.Now()
	}
	name, _ = filepath.EvalSymlinks(name) // "" if it is gone
	return slices.ContainsFunc(w.descriptors[name], func(link string) bool {
		info, err := os.Lstat(link) // its permissions are the access mode
		target, _ := os.Readlink(link)
		return err == nil && info.Mode()&0o200 != 0 && target == name
	})
}
