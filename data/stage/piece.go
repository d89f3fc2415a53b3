package stage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/records"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// opener is a Source whose files can be read in part.
type opener interface {
	Open(ctx context.Context, path, identity string) (source.File, error)
}

// openPart opens a file to read a part of it.
func (l *layout) openPart(input *inputDir, rel, identity string) (source.File, error) {
	src, ok := input.in.Source.(opener)
	if !ok {
		return nil, sheaf.Unavailable.Errorf("the files of input %q cannot be read in part", input.in.Name).
			WithField("input." + input.in.Name)
	}
	f, err := src.Open(l.ctx, rel, identity)
	if err != nil {
		return nil, fetchError(input.treePath(rel), identity, err)
	}
	return f, nil
}

// stagePiece writes a piece of a file, and reads only that part of the file.
func (l *layout) stagePiece(input *inputDir, rel string, a *sheaf.Atom) error {
	piece, err := sheaf.ParsePiece(a.Identity)
	if err != nil {
		return err
	}
	dir, name := splitPath(rel)
	if err := input.enterDir(dir); err != nil {
		return stageError(a.Path, err)
	}
	f, err := l.openPart(input, joinPath(dir, piece.File), piece.Identity)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // only read
	out, err := unix.Openat(input.dstFD, name, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL|unix.O_CLOEXEC, 0o644)
	if err != nil {
		return &os.PathError{Op: "create", Path: a.Path, Err: err}
	}
	dst := os.NewFile(uintptr(out), a.Path)
	err = l.writePiece(dst, f, &piece)
	if err = errors.Join(err, f.Check(), dst.Close()); err != nil {
		return fmt.Errorf("read %q: %w", a.Path, err)
	}
	l.tree.Bytes += piece.Size()
	return nil
}

// writePiece writes the header and the records of a piece.
func (l *layout) writePiece(dst *os.File, f source.File, piece *sheaf.Piece) error {
	return records.Write(l.ctx, dst, records.Source{Size: f.Entry().Size, ReaderAt: f,
		Range: func(from, to int64) io.ReadCloser { return source.Range(l.ctx, f, from, to) },
		Copy:  func(_ io.Writer, offset, length int64) error { return l.copyRange(dst, f, offset, length) }}, piece)
}

// copyRange copies length bytes of a file.
func (l *layout) copyRange(dst *os.File, f source.File, from, length int64) error {
	if length == 0 {
		return nil
	}
	if f.Host() == nil {
		in := source.Range(l.ctx, f, from, from+length)
		_, err := io.Copy(dst, in)
		return errors.Join(err, in.Close())
	}
	if _, err := f.Host().Seek(from, io.SeekStart); err != nil {
		return err
	}
	return l.copyBytes(dst, f.Host(), length, false)
}
