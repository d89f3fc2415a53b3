package rows

import (
	"bufio"
	"context"
	"errors"
	"io"

	"github.com/sheaf-run/agent/data/decompress"
	"github.com/sheaf-run/agent/data/dialect"
	"github.com/sheaf-run/agent/internal/textfile"
)

// ErrTooLong is the error of reading more than MaxTable bytes from a [Text].
var ErrTooLong = errors.New("the table is too large")

// Text is the content of a list or table, decompressed and decoded.
type Text struct {
	*bufio.Reader
	// LineEnd is '\r' if the text has only such line ends, and otherwise '\n', which any number of '\r' may precede.
	LineEnd byte

	decompressor io.ReadCloser
}

// OpenText detects how a list or table was saved. With null, NUL bytes end its values, which are names of files and not text. The caller
// must close the result.
func OpenText(ctx context.Context, in io.Reader, null bool) (*Text, error) {
	t := &Text{}
	if err := t.detect(ctx, in, null); err != nil {
		t.Close()
		return nil, err
	}
	return t, nil
}

func (t *Text) detect(ctx context.Context, in io.Reader, null bool) error {
	prefix, err := t.open(ctx, in)
	if err != nil {
		return err
	}
	if compression := decompress.Format(prefix); decompress.IsSupported(compression) {
		if t.decompressor, err = decompress.Open(ctx, t.Reader, compression); err != nil {
			return err
		}
		if prefix, err = t.open(ctx, t.decompressor); err != nil {
			return err
		}
	}
	if !null {
		if prefix, err = t.open(ctx, textfile.NewReader(t.Reader)); err != nil {
			return err
		}
	}
	t.LineEnd = dialect.LineEnd(prefix)
	return nil
}

// open continues with another reader, and returns its first bytes.
func (t *Text) open(ctx context.Context, in io.Reader) ([]byte, error) {
	t.Reader = bufio.NewReaderSize(&limitedReader{ctx: ctx, in: in, remaining: MaxTable}, blockSize)
	prefix, err := t.Peek(blockSize)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return prefix, nil
}

// Close releases the decompressor.
func (t *Text) Close() {
	if t.decompressor != nil {
		_ = t.decompressor.Close() // it only reads
	}
}

// limitedReader fails after remaining bytes, and when its context is done. Its first error is sticky: a terminal would wait for
// more input after EOF.
type limitedReader struct {
	ctx       context.Context
	in        io.Reader
	remaining int64
	err       error
}

func (l *limitedReader) Read(b []byte) (n int, err error) {
	if l.err == nil {
		n, l.err = l.in.Read(b)
	}
	l.remaining -= int64(n)
	if l.remaining < 0 {
		return 0, ErrTooLong
	}
	if err := l.ctx.Err(); err != nil { // Ctrl-C also ends the writer of a pipe, so the table may be incomplete
		return 0, err
	}
	return n, l.err
}
