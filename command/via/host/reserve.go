package host

import (
	"crypto/rand"
	"os"
	"path/filepath"
)

// reserveBytes hold the outcome of a command, and the records of some ten thousand files.
const reserveBytes = 1 << 20

const fullHint = "free some space on the host: delete files here and repeat the command, or log in with ssh"

// reserve is the directory of a file that only takes up space. When a run has filled the disk, that space records the run's outcome and
// what was fetched. Without those records, deleting the results would not delete them on the host.
type reserve string

func (r reserve) path() string { return filepath.Join(string(r), "reserve") }

// fill creates the file, if there is space for all of it.
func (r reserve) fill() {
	if _, err := os.Stat(r.path()); err == nil {
		return
	}
	content := make([]byte, reserveBytes)
	_, _ = rand.Read(content) // zeros would take no space on a compressing file system
	if os.WriteFile(r.path(), content, 0o600) != nil {
		r.release()
	}
}

// release frees the space, and reports whether there was any.
func (r reserve) release() bool { return os.Remove(r.path()) == nil }
