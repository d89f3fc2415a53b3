package outdir

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/data/rmtree"
)

// unsentPrefix begins the name of a directory with the files of tasks that have consumed their items. It outlasts its run.
const unsentPrefix = ".sheaf-unsent-"

// Sealed has the files of a successful task, until they are uploaded.
type Sealed struct {
	Root  string
	Files []File
	// Item is a hash of its file or object, or "" for other kinds of items.
	Item string
	// HasOnlyCopies says that the task has consumed a file.
	HasOnlyCopies bool
}

// File is a regular file below the root of a [Sealed].
type File struct {
	Name string // with slashes
	Size int64
	// Complete is set if a node has sent the bytes, so that there is no file here. It makes the object appear, and returns its ETag.
	Complete func(context.Context) (etag string, err error)

	// This machine knows that the object of its name is the item's unedited output, is that of another, and must not be lost.
	IsRecorded, IsOfOther, MustKeep bool
}

// Seal is Commit for a bucket: it checks and reserves the names of a partition's files, and leaves them where they are. If they may be the
// only copies, it moves them to where [Unsent] finds them after a kill.
func (d *Dir) Seal(partition int, sent ...File) (s Sealed, err error) {
	defer func() {
		if err != nil {
			d.Discard(partition)
		}
	}()
	if s, err = readSealed(d.AbsStaging(partition)); errors.Is(err, fs.ErrNotExist) { // a task may remove its own directory
		return Sealed{}, d.CheckInPlace()
	} else if err != nil {
		return s, err
	}
	s.Files = append(s.Files, sent...)
	for _, f := range s.Files {
		if owner, taken := d.Owner(f.Name); taken && owner != partition {
			return s, &ConflictError{Path: f.Name, Owner: owner}
		}
	}
	c := &commit{dir: d, partition: partition}
	for i := range s.Files {
		f := &s.Files[i]
		d.Reserve(f.Name, partition)
		isRecorded, isEdited := c.find(f.Name)
		f.IsRecorded, f.IsOfOther, f.MustKeep = isRecorded && !isEdited, isEdited, d.KeepReplaced || d.Guard.OnlyCopies.Has(f.Name)
	}
	consumed, err := d.hasConsumed(partition, s.Root, s.Names(), nil)
	if err != nil {
		return s, err
	}
	if s.HasOnlyCopies = consumed; !consumed {
		d.forgetTrace(partition)
		return s, nil
	}
	d.Guard.OnlyCopies.Add(s.Names()...)
	staged := s.Root
	s.Root = join(d.unsentDir(), strconv.Itoa(partition))
	if err := os.MkdirAll(d.unsentDir(), 0o700); err != nil {
		return s, err
	}
	return s, os.Rename(staged, s.Root)
}

func (d *Dir) unsentDir() string {
	return d.Path(unsentPrefix + strings.TrimPrefix(d.StagingName(), StagingPrefix))
}

// readSealed lists the files below a directory.
func readSealed(root string) (Sealed, error) {
	s := Sealed{Root: root}
	err := filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		name := filepath.ToSlash(strings.TrimPrefix(path[len(root):], string(filepath.Separator)))
		if !e.Type().IsRegular() || name == "" {
			return fmt.Errorf("output %q is a link or a special file, which a bucket cannot store", name)
		}
		info, err := e.Info()
		if err == nil {
			s.Files = append(s.Files, File{Name: name, Size: info.Size()})
		}
		return err
	})
	return s, err
}

// Names returns the names of the files.
func (s Sealed) Names() []string {
	names := make([]string, len(s.Files))
	for i, f := range s.Files {
		names[i] = f.Name
	}
	return names
}

// Remove removes the files once they are uploaded. It may be called concurrently with any method of Dir.
func (s Sealed) Remove() {
	if s.Root != "" {
		_ = rmtree.Tree(s.Root) // Close reports what stays
	}
}

// UnsentDirs returns the directories with the files that runs which have ended did not upload. It must follow [Recover].
func UnsentDirs(dir string) (dirs []string) {
	for _, path := range listDirs(dir, unsentPrefix) {
		staging := join(dir, StagingPrefix+strings.TrimPrefix(filepath.Base(path), unsentPrefix))
		if _, err := os.Lstat(staging); err != nil && os.Remove(path) != nil { // unless it is empty
			dirs = append(dirs, path)
		}
	}
	return dirs
}

// Unsent returns the files of each task in a directory of UnsentDirs.
func Unsent(dir string) (tasks []Sealed, err error) {
	for _, root := range listDirs(dir, "") {
		s, err := readSealed(filepath.Clean(root))
		if err != nil {
			return nil, err
		}
		s.HasOnlyCopies = true
		tasks = append(tasks, s)
	}
	return tasks, nil
}
