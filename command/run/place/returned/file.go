// Package returned moves the files that tasks on copies have created or changed into the user's directory. It replaces a file only if the
// task has seen it as it is now.
package returned

import (
	"cmp"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/command/job/project"
	"github.com/sheaf-run/agent/internal/deliver"
)

// File is a file, link or empty directory that a task has created or changed.
type File struct {
	Path   string
	Staged string // the downloaded file; "" for links and directories
	SHA256 string // of the file
	Mode   fs.FileMode
	Link   string

	Modified int64 // of the link, in nanoseconds since 1970; 0 is now
	Replaced bool  // the task has put it in the place of the file that it found, instead of writing to that

	// Check sets these for files and links.
	destination   string      // Path with the links of this machine resolved
	seen          fs.FileInfo // what is there, or nil
	writesThrough bool        // the task has written to that
}

func (f File) isDir() bool { return f.Staged == "" && f.Link == "" }

func (f File) content() uint64 { return xxh3.HashString(f.SHA256 + "\x00" + f.Link) }

// equals reports whether a file of this machine has the returned content.
func (f File) equals(name string) bool {
	if f.Link != "" {
		target, _ := os.Readlink(name) // "" for other files
		return target == f.Link
	}
	return f.SHA256 != "" && deliver.Digest(name) == f.SHA256
}

// Place creates the file, link or directory under an unused name of this machine.
func (f File) Place(name string) error {
	if err := os.MkdirAll(filepath.Dir(name), 0o777); err != nil {
		return err
	}
	switch {
	case f.isDir():
		return os.MkdirAll(name, cmp.Or(f.Mode, 0o777)|0o700) // the owner needs access to move files there
	case f.Link != "":
		defer deliver.SetLinkTime(name, f.Modified)
		return os.Symlink(f.Link, name)
	}
	return deliver.Move(f.Staged, name)
}

// Task is the partition that returns files.
type Task struct {
	Partition int
	Author    project.Author
	Own       []string // the paths that it has requested

	DeletedJournals []string // of the databases that it has changed
}
