package stage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/data/decompress"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// opener is a Source whose files can be read in part.
type opener interface {
	Open(ctx context.Context, path, identity string) (source.File, error)
}

// stagePiece writes a piece of a file, and reads only that part of the file.
func (l *layout) stagePiece(input *inputDir, rel string, a *sheaf.Atom) error {
	piece, err := sheaf.ParsePiece(a.Identity)
	if err != nil {
		return err
	}
	src, ok := input.in.Source.(opener)
	if !ok {
		return sheaf.Unavailable.Errorf("the files of input %q cannot be read in part", input.in.Name).WithField("input." + input.in.Name)
	}
	dir, name := splitPath(rel)
	if err := input.enterDir(dir); err != nil {
		return stageError(a.Path, err)
	}
	f, err := src.Open(l.ctx, joinPath(dir, piece.File), piece.Identity)
	if err != nil {
		return fetchError(input.treePath(joinPath(dir, piece.File)), piece.Identity, err)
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
	first := piece.Offset == piece.Header // in the file, too, its records follow the header
	switch {
	case first && piece.Compression == "":
		return l.copyRange(dst, f, 0, piece.Size())
	case first:
		return l.copyDecompressed(dst, source.Range(l.ctx, f, 0, piece.To), piece.Compression, 0, piece.Size())
	case piece.Compression == "":
		return errors.Join(l.copyRange(dst, f, 0, piece.Header), l.copyRange(dst, f, piece.Offset, piece.Length))
	}
	if piece.Header > 0 {
		// The compressed size of the header is unknown, so the file is read in small steps.
		head := io.NopCloser(io.NewSectionReader(f, 0, f.Entry().Size))
		if err := l.copyDecompressed(dst, head, piece.Compression, 0, piece.Header); err != nil {
			return err
		}
	}
	return l.copyDecompressed(dst, source.Range(l.ctx, f, piece.From, piece.To), piece.Compression, piece.Skip, piece.Length)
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

// copyDecompressed copies length bytes of the decompressed content of in, after skip other bytes. It closes in.
func (l *layout) copyDecompressed(dst io.Writer, in io.ReadCloser, compression string, skip, length int64) error {
	z, err := decompress.NewReader(l.ctx, in, compression, 0)
	if err == nil {
		if _, err = io.CopyN(io.Discard, z, skip); err == nil {
			_, err = io.CopyN(dst, z, length)
		}
		z.Close()
	}
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return errors.Join(err, in.Close())
}
