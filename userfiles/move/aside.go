package move

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf/workdir"
)

// This file keeps the user's files that Sheaf would otherwise replace or remove, in hidden directories that it never empties.

// Reason says why files are set aside. It is a part of their directory's name.
type Reason string

// The reasons.
const (
	OnlyCopies Reason = ""           // outputs of tasks that have consumed originals
	Edited     Reason = "edited-"    // outputs that have changed since their tasks
	Originals  Reason = "originals-" // files that tasks are about to edit again
	Pruned     Reason = "pruned-"    // leftovers that may be all that is left of their items
	Removed    Reason = "removed-"   // results that are gone from the host of -via
)

// ignoreFile keeps a directory out of version control.
const ignoreFile = ".gitignore"

// Aside is the directory that one run fills for one reason. It is created with its first file.
type Aside struct {
	parent string
	reason Reason
	path   string   // "" until it exists
	others []string // the directories of earlier runs
	listed bool     // others is set
	files  phrase.Examples
}

// NewAside returns a directory within parent.
func NewAside(parent string, reason Reason) *Aside { return &Aside{parent: parent, reason: reason} }

// CreateAside creates a directory for files that are set aside, unless it exists.
func CreateAside(path string, mode fs.FileMode) error {
	if err := os.MkdirAll(path, mode); err != nil {
		return err
	}
	_ = os.WriteFile(filepath.Join(path, ignoreFile), []byte("*\n"), 0o666) // a full disk must not keep files from being renamed there
	return nil
}

// Move saves a file that the caller is about to replace or remove, under a relative name. The file stays in its place if an earlier
// directory has the same bytes under that name, or if it had to be copied to another file system.
func (d *Aside) Move(path, name string) error {
	return d.save(path, name, func(from, to string) error {
		err := os.Rename(from, to)
		if errors.Is(err, syscall.EXDEV) {
			return CopyDurably(from, to)
		}
		return err
	})
}

// Copy is like Move, but always leaves the file in its place.
func (d *Aside) Copy(path, name string) error { return d.save(path, name, CopyDurably) }

func (d *Aside) save(path, name string, transfer func(from, to string) error) error {
	if !d.listed {
		d.others, d.listed = ListAside(d.parent, workdir.ReplacedPrefix), true
	}
	if slices.ContainsFunc(d.others, func(dir string) bool { return isCopy(path, dir+"/"+name) }) {
		return nil
	}
	to, err := d.prepare(path, name)
	if err == nil {
		err = transfer(path, to)
	}
	if err != nil {
		return fmt.Errorf("set %q aside: %w", path, err)
	}
	d.files.Add(path)
	return nil
}

// isCopy reports whether another file has the bytes of one. A hard link is no copy: it would share the next edit.
func isCopy(path, other string) bool {
	a, _ := os.Lstat(path) // SameFile accepts nil
	b, err := os.Lstat(other)
	return err == nil && !os.SameFile(a, b) && SameContent(path, other)
}

// prepare returns a free path for the name of a file, and creates the directories above it.
func (d *Aside) prepare(original, name string) (string, error) {
	if d.path == "" {
		path := join(d.parent, workdir.ReplacedPrefix+string(d.reason)+strconv.Itoa(int(rand.Int32())))
		mode := fs.FileMode(0o700) // the files may come from private directories
		if d.reason == OnlyCopies || d.reason == Edited {
			mode = 0o777 // whoever shares -o may need them
		}
		if err := CreateAside(path, mode); err != nil {
			return "", err
		}
		d.path = path
	}
	to := FreePath(d.path + "/" + name)
	return to, makeParents(d.path, original, name)
}

// makeParents creates the directories of a name below root. None is more open than the one above the original that it stands for.
func makeParents(root, original, name string) error {
	name, original = filepath.Dir(name), filepath.Dir(original)
	if name == "." || name == "/" {
		return nil
	}
	if err := makeParents(root, original, name); err != nil {
		return err
	}
	mode := fs.FileMode(0o777)
	if info, err := os.Stat(original); err == nil {
		mode = info.Mode().Perm() | 0o700
	}
	return os.MkdirAll(root+"/"+name, mode)
}

// FreePath returns a path, with a number after it if it is taken.
func FreePath(path string) string {
	free := path
	for n := 2; ; n++ {
		if _, err := os.Lstat(free); err != nil {
			return free
		}
		free = path + "." + strconv.Itoa(n)
	}
}

// join does not clean the directory: link/.. is not the one that contains the link.
func join(dir, name string) string {
	if dir == "." {
		return name
	}
	return strings.TrimSuffix(dir, "/") + "/" + name
}

// ListAside returns the sorted directories within a parent whose names have a prefix.
func ListAside(parent, prefix string) (paths []string) {
	f, err := os.Open(parent)
	if err != nil {
		return nil
	}
	defer f.Close()
	entries, _ := f.ReadDir(-1) // the next run finds the others
	for _, e := range entries {
		if e.IsDir() && strings.HasPrefix(e.Name(), prefix) {
			paths = append(paths, join(parent, e.Name()))
		}
	}
	slices.Sort(paths)
	return paths
}
