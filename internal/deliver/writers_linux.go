package deliver

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/filelock"
)

// scanLifetime is how long one scan of /proc serves, since a task may replace thousands of files.
const scanLifetime = time.Second

// writers finds out whether files are open for writing.
type writers struct {
	descriptors map[string][]string // the links in /proc, by the last name of their file
	scanned     time.Time
}

// has reports whether a file is open or mapped for writing. Without a lease, the descriptors of the user's processes can show a writer,
// but not that there is none.
func (w *writers) has(fsys FS, path string, info fs.FileInfo) (isOpen, isCertain bool) {
	if f, err := open(fsys, path); err == nil {
		isOpen, isCertain = filelock.HasWriter(int(f.Fd()))
		_ = f.Close() // only read
		if isCertain {
			return isOpen, true
		}
	}
	return w.hasDescriptor(info), false
}

func (w *writers) hasDescriptor(file fs.FileInfo) bool {
	if time.Since(w.scanned) > scanLifetime {
		w.descriptors = map[string][]string{}
		links, _ := filepath.Glob("/proc/[0-9]*/fd/*") // the pattern is valid
		for _, link := range links {
			if target, err := os.Readlink(link); err == nil {
				w.descriptors[base(target)] = append(w.descriptors[base(target)], link)
			}
		}
		w.scanned = time.Now()
	}
	return slices.ContainsFunc(w.descriptors[file.Name()], func(link string) bool {
		if info, err := os.Lstat(link); err != nil || info.Mode()&ownerWrite == 0 { // its permissions are the access mode
			return false
		}
		target, err := os.Stat(link)
		return err == nil && os.SameFile(target, file)
	})
}
