package records

import (
	"context"
	"errors"
	"io"

	"github.com/sheaf-run/agent/data/decompress"
	"github.com/sheaf-run/agent/data/parquet"
	"github.com/sheaf-run/agent/sheaf"
)

// Write writes a piece as tasks read it, and reads only that part of its file.
func Write(ctx context.Context, dst io.Writer, s Source, piece *sheaf.Piece) error {
	first := piece.Offset == piece.Header // in the file, too, its records follow the header
	switch {
	case piece.IsParquet():
		return parquet.Write(ctx, dst, s.parquet(), piece)
	case first && piece.Compression == "":
		return s.copyRange(dst, 0, piece.Size())
	case first:
		return copyDecompressed(ctx, dst, s.Range(0, piece.To), piece.Compression, 0, piece.Size())
	case piece.Compression == "":
		return errors.Join(s.copyRange(dst, 0, piece.Header), s.copyRange(dst, piece.Offset, piece.Length))
	}
	if piece.Header > 0 {
		// The compressed size of the header is unknown, so the file is read in small steps.
		head := io.NopCloser(io.NewSectionReader(s, 0, s.Size))
		if err := copyDecompressed(ctx, dst, head, piece.Compression, 0, piece.Header); err != nil {
			return err
		}
	}
	return copyDecompressed(ctx, dst, s.Range(piece.From, piece.To), piece.Compression, piece.Skip, piece.Length)
}

// copyDecompressed copies length bytes of the decompressed content of in, after skip other bytes. It closes in.
func copyDecompressed(ctx context.Context, dst io.Writer, in io.ReadCloser, compression string, skip, length int64) error {
	z, err := decompress.NewReader(ctx, in, compression, 0)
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
