package result

import (
	"errors"
	"fmt"
	"io/fs"
	"path"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/sheaf"
)

// errCopy is returned for a file that has to be copied.
var errCopy = errors.New("the file has to be copied")

// take gives the file of an output another name, which must be free, instead of copying it. It returns
// errCopy if the result would differ from a copy, or if the file system cannot do it.
//
// It reads nothing: the size and the time of the last change are those that the manifest has with the digest, and the
// task's processes have ended.
func (w *writer) take(l *output.Line, dir *directory, name string) (sum string, err error) {
	if l.Count != 1 || l.Modified.IsZero() {
		return "", errCopy
	}
	var part sheaf.Part
	if err := l.Each(func(p sheaf.Part) error { part = p; return nil }); err != nil {
		return "", err
	}
	if part.Offset > 0 || part.Newline || l.SHA256 != part.SHA256 {
		return "", errCopy
	}
	f, err := w.src.Local(l.File, part)
	if err != nil {
		return "", errCopy // the copy reports why, or gets it elsewhere
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil || st.Size() != l.Size || !st.ModTime().Equal(l.Modified) {
		return "", errCopy
	}
	model, err := w.list.f.Stat()
	if err != nil {
		return "", err
	}
	if !alike(f, w.list.f, st, model) {
		return "", errCopy
	}
	mode := fs.FileMode(l.Mode)&fs.ModePerm | 0o400
	if mode == 0o644 {
		mode = model.Mode().Perm() // as the umask leaves it
	}
	if st.Mode() != mode && f.Chmod(mode) != nil || linkTo(f, dir, name) != nil {
		return "", errCopy
	}
	return part.SHA256, nil
}

// taken puts a file in its place in at by taking it over, and reports whether that worked. free says that nothing has
// its name yet.
func (w *writer) taken(j *job, at *directory, free bool) (bool, error) {
	if w.src.Local == nil {
		return false, nil
	}
	dir, name := at, path.Base(j.name)
	if !free {
		dir, name = w.partial, tempName(j.line)
		_ = dir.Remove(name) // if it stays, the file is copied
	}
	sum, err := w.take(j.line, dir, name)
	if errors.Is(err, errCopy) {
		return false, nil
	}
	if err == nil && !free {
		err = dir.move(name, at, path.Base(j.name))
	}
	if err != nil {
		return false, fmt.Errorf("move %q of output %q to the result: %w", output.Clip(j.line.Path), j.line.Output, err)
	}
	j.sum = sum
	return true, nil
}
