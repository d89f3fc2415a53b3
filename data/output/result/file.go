package result

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"runtime"
	"time"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/sheaf"
)

// file fetches one file, unless it is already there.
func (w *writer) file(ctx context.Context, j *job, buf []byte, at *directory) error {
	// An existing link is not followed: the rename replaces it.
	base := path.Base(j.name)
	old, oldErr := at.Lstat(base)
	if done, err := w.taken(j, at, oldErr != nil); done || err != nil {
		return err
	}
	if oldErr != nil && w.reuse && w.dest.stageExisting(j.name, j.line.Size) {
		old, oldErr = at.Lstat(base)
	}
	if oldErr == nil && old.Mode().IsRegular() && old.Size() == j.line.Size {
		f, err := at.Open(base)
		if err != nil {
			return err
		}
		c := &copying{w: w, line: j.line, buf: buf, there: f, left: old.Size()}
		j.sum, err = c.do(ctx)
		kept := err == nil && !c.missed
		if kept {
			err = setMode(f, j.line, old.Mode().Perm())
			setTime(at, base, j.line)
		}
		f.Close()
		if kept {
			j.kept = true
			return err
		}
	}
	err := errors.ErrUnsupported
	if oldErr != nil && j.line.Count == 1 && j.line.Size <= smallPart && !w.needsNames.Load() {
		err = w.unnamed(ctx, j, buf, at)
	}
	if errors.Is(err, errors.ErrUnsupported) {
		err = w.resumable(ctx, j, buf, at)
	}
	if err != nil {
		return fmt.Errorf("fetch %q of output %q: %w", output.Clip(j.line.Path), j.line.Output, err)
	}
	return nil
}

// unnamed fetches a file that takes one short request. It has no name until it is verified, so workers do not wait for each
// other at the directory of incomplete files. It returns errors.ErrUnsupported if the file system cannot do that.
func (w *writer) unnamed(ctx context.Context, j *job, buf []byte, at *directory) (err error) {
	f, err := createUnnamed(at)
	if err != nil {
		w.needsNames.Store(true)
		return errors.ErrUnsupported
	}
	defer func() { err = cmp.Or(err, f.Close()) }()
	c := &copying{w: w, line: j.line, buf: buf, to: f}
	if j.sum, err = c.do(ctx); err != nil {
		return err
	}
	j.fetched = c.fetched
	if err := setMode(f, j.line, 0); err != nil {
		return err
	}
	if linkTo(f, at, path.Base(j.name)) != nil {
		w.needsNames.Store(true)
		return errors.ErrUnsupported
	}
	setTime(at, path.Base(j.name), j.line)
	return nil
}

// resumable fetches a file into the directory of incomplete files, or the rest of it, and moves it to its place.
func (w *writer) resumable(ctx context.Context, j *job, buf []byte, at *directory) error {
	temp := tempName(j.line)
	f, err := w.partial.OpenFile(temp, os.O_RDWR|os.O_CREATE|unpolled, 0o644)
	if errors.Is(err, fs.ErrPermission) { // an earlier attempt already made it read-only
		if err = w.partial.Remove(temp); err == nil {
			f, err = w.partial.OpenFile(temp, os.O_RDWR|os.O_CREATE|unpolled, 0o644)
		}
	}
	if err != nil {
		return err
	}
	var st os.FileInfo
	c := &copying{w: w, line: j.line, buf: buf, there: f, to: f}
	if st, err = f.Stat(); err == nil {
		c.left = st.Size()
		j.sum, err = c.do(ctx)
	}
	j.fetched = c.fetched
	if err == nil {
		err = setMode(f, j.line, st.Mode().Perm())
		setTime(w.partial, temp, j.line)
	}
	if err2 := f.Close(); err == nil {
		err = err2
	}
	if err == nil {
		err = w.partial.move(temp, at, path.Base(j.name))
	}
	if err != nil && sheaf.ClassOf(err) == sheaf.Conflict { // other data stays for the next attempt
		_ = w.partial.Remove(temp)
	}
	return err
}

// setMode sets the mode of a complete file. For 0644 it leaves the mode to the umask. Windows has no such modes.
func setMode(f *os.File, l *output.Line, is fs.FileMode) error {
	mode := fs.FileMode(l.Mode)&fs.ModePerm | 0o400 // the owner must be able to read it to write the folder again
	if runtime.GOOS == "windows" || mode == 0o644 && is&0o111 == 0 {
		return nil
	}
	return f.Chmod(mode)
}

// setTime sets the time of a complete file's last change.
func setTime(dir *directory, name string, l *output.Line) {
	if !l.Modified.IsZero() {
		_ = dir.Chtimes(name, time.Time{}, l.Modified) // some file systems do not store times
	}
}

// tempName returns the name of an incomplete file. It is the same for each attempt, so that the next one can resume.
func tempName(l *output.Line) string {
	h := sha256.New()
	_, _ = fmt.Fprintf(h, "%s/%s\n%d %d %s", l.Output, l.Path, l.Size, l.Count, l.SHA256)
	return hex.EncodeToString(h.Sum(nil)[:16])
}
