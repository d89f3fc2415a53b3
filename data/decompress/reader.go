// Package decompress detects and reads compressed files. For gzip and zstd it also reports where each member or frame begins. Tables,
// records, archives and images share it, so that they accept the same files and detect the same corruption.
package decompress

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"github.com/sheaf-run/agent/sheaf"
)

// readBuffer is the buffer size in bytes for compressed data.
const readBuffer = 64 << 10

// Reader decompresses a file that consists of any number of gzip members or zstd frames. A call of Read returns
// content of one member only.
type Reader struct {
	in          *input
	memberStart int64 // where the current member begins
	member      member
	open        bool
}

// member decompresses one member or frame after the other.
type member interface {
	io.Reader
	// next begins the next one.
	next() error
	// end returns io.EOF if the file may end after this one.
	end() error
}

// NewReader returns a reader for compressed data that begins at the given offset of its file, where a member begins. The
// caller must close it. ctx cancels the wait for memory that a large zstd window needs.
func NewReader(ctx context.Context, r io.Reader, compression string, offset int64) (*Reader, error) {
	in := &input{offset: offset, src: r}
	in.Reader = bufio.NewReaderSize(countingReader{in}, readBuffer)
	z := &Reader{in: in, memberStart: offset}
	switch compression {
	case sheaf.Gzip:
		z.member = &gzipMember{in: in}
	case sheaf.Zstd:
		d, err := zstd.NewReader(nil, zstd.WithDecoderMaxWindow(maxWindow), zstd.WithDecoderConcurrency(1))
		if err != nil {
			return nil, err
		}
		z.member = &zstdFrame{ctx: ctx, in: in, d: d}
	default:
		return nil, fmt.Errorf("unknown compression %q", compression)
	}
	return z, nil
}

// input counts the bytes of the file.
type input struct {
	*bufio.Reader
	src    io.Reader
	offset int64 // end of the bytes in the buffer
	err    error // of the file
}

type countingReader struct{ *input }

func (c countingReader) Read(p []byte) (int, error) {
	n, err := c.src.Read(p)
	c.offset += int64(n)
	if err != nil && !errors.Is(err, io.EOF) {
		c.err = err
	}
	return n, err
}

// pos returns the position of the next byte.
func (in *input) pos() int64 { return in.offset - int64(in.Buffered()) }

// Read decompresses the next bytes. Its errors name the position in the file.
func (z *Reader) Read(p []byte) (int, error) {
	for {
		if !z.open {
			z.memberStart = z.in.pos()
			if _, err := z.in.Peek(1); errors.Is(err, io.EOF) {
				return 0, z.wrapError(z.member.end())
			} else if err != nil {
				return 0, z.wrapError(err)
			}
			err := z.member.next()
			if errors.Is(err, errPadding) {
				return 0, io.EOF // callers such as io.Copy compare with ==
			}
			if err != nil {
				return 0, z.wrapError(unexpectedEOF(err))
			}
			z.open = true
		}
		n, err := z.member.Read(p)
		if errors.Is(err, io.EOF) {
			z.open, err = false, nil
		}
		if n > 0 || err != nil {
			return n, z.wrapError(err)
		}
	}
}

// unexpectedEOF converts the error for the end of a file within a member.
func unexpectedEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

func (z *Reader) wrapError(err error) error {
	switch {
	case err == nil || errors.Is(err, io.EOF):
		return err
	case z.in.err != nil:
		return z.in.err
	case errors.Is(err, zstd.ErrWindowSizeExceeded), errors.Is(err, zstd.ErrDecoderSizeExceeded):
		return sheaf.TooLarge.New("decompressing it takes too large a window").WithLimitf("%d GiB", maxWindow>>30).
			WithHint("compress it again with --long=31 or less")
	case errors.As(err, new(*sheaf.Error)), errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return err
	case errors.Is(err, io.ErrUnexpectedEOF):
		err = errors.New("the file is truncated")
	}
	return sheaf.Invalid.Errorf("its compressed data is corrupt near byte %d, in the part that begins at byte %d",
		z.in.pos(), z.memberStart).
		WithCause(err).WithHint("copy or compress the file again")
}

// Member returns the file offset of the member that was read last, and the number of compressed bytes consumed so far.
func (z *Reader) Member() (from, read int64) { return z.memberStart, z.in.pos() }

// Close releases the decoder.
func (z *Reader) Close() {
	if f, ok := z.member.(*zstdFrame); ok {
		f.close()
	}
}

// gzipMember reads gzip members.
type gzipMember struct {
	in *input
	*gzip.Reader
	unfinished bool // the member is a block of bgzip with content
}

func (g *gzipMember) Read(p []byte) (int, error) {
	n, err := g.Reader.Read(p)
	g.unfinished = g.unfinished || n > 0 && bytes.HasPrefix(g.Extra, []byte("BC\x02\x00"))
	return n, err
}

// end checks for the empty block with which bgzip ends a file. Its other blocks are whole members, so nothing else shows
// that a file was cut between two of them.
func (g *gzipMember) end() error {
	if !g.unfinished {
		return io.EOF
	}
	return sheaf.Invalid.New("it is truncated: the end-of-file marker of bgzip is missing").
		WithHint("copy it again; if it is complete, add the marker: bgzip < /dev/null >> FILE")
}

// errPadding ends a file that is padded with zeros, as tapes and some tools do.
var errPadding = errors.New("zeros until the end")

func (g *gzipMember) next() error {
	if b, _ := g.in.Peek(1); g.Reader != nil && b[0] != 0x1f { // no member begins here
		return g.padding()
	}
	var err error
	g.unfinished = false
	if g.Reader == nil {
		g.Reader, err = gzip.NewReader(g.in.Reader)
	} else {
		err = g.Reset(g.in.Reader)
	}
	if err == nil {
		g.Multistream(false)
	}
	return err
}

func (g *gzipMember) padding() error {
	for {
		b, err := g.in.ReadByte()
		if errors.Is(err, io.EOF) && g.unfinished {
			return g.end()
		}
		if errors.Is(err, io.EOF) {
			return errPadding
		}
		if err != nil {
			return err
		}
		if b != 0 {
			return errors.New("unexpected data after the end of the compressed data")
		}
	}
}
