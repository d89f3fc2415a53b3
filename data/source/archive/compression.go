package archive

import (
	"bufio"
	"compress/flate"
	"compress/zlib"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"strings"

	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz/lzma"

	"github.com/sheaf-run/agent/data/decompress"
	"github.com/sheaf-run/agent/sheaf"
)

// compression is a format that compresses a whole file.
type compression struct {
	format    string
	suffix    string // file name suffix
	tarSuffix string // suffix of a compressed tar
}

var compressions = map[string]*compression{
	sheaf.Gzip:       {sheaf.Gzip, ".gz", ".tgz"},
	sheaf.Zstd:       {sheaf.Zstd, ".zst", ".tzst"},
	decompress.Bzip2: {decompress.Bzip2, ".bz2", ".tbz2"},
	decompress.XZ:    {decompress.XZ, ".xz", ".txz"},
}

var suffixAliases = map[string]string{".tbz": ".tbz2", ".tb2": ".tbz2", ".taz": ".tgz", ".gzip": ".gz", ".zstd": ".zst"}

// trimSuffix returns the name of the unpacked file, and whether it is the name of a tar.
func (c *compression) trimSuffix(name string) (rest string, isTarName bool) {
	lower := strings.ToLower(name)
	for suffix, canonical := range suffixAliases {
		if strings.HasSuffix(lower, suffix) && (canonical == c.suffix || canonical == c.tarSuffix) {
			name, lower = name[:len(name)-len(suffix)]+canonical, strings.TrimSuffix(lower, suffix)+canonical
		}
	}
	switch {
	case strings.HasSuffix(lower, c.tarSuffix):
		return name[:len(name)-len(c.tarSuffix)] + ".tar", true
	case strings.HasSuffix(lower, c.suffix):
		rest = name[:len(name)-len(c.suffix)]
		return rest, strings.HasSuffix(strings.ToLower(rest), ".tar")
	}
	return name, false
}

// openZstd reads a member of a zip or an HTTP content coding. Many are open at once, so their windows are small.
func openZstd(r io.Reader) (io.ReadCloser, error) {
	z, err := zstd.NewReader(r, zstd.WithDecoderMaxWindow(decompress.MaxStreamWindow), zstd.WithDecoderConcurrency(1))
	if err != nil {
		return nil, err
	}
	return errorClassifier{z.IOReadCloser()}, nil
}

func openCompressed(ctx context.Context, r io.Reader, format string) (io.ReadCloser, error) {
	z, err := decompress.Open(ctx, r, format)
	if err != nil {
		return nil, err
	}
	return errorClassifier{z}, nil
}

// errorClassifier distinguishes unsupported features of a format from corrupt data.
type errorClassifier struct{ io.ReadCloser }

func (s errorClassifier) Read(b []byte) (int, error) {
	n, err := s.ReadCloser.Read(b)
	var window *lzma.ErrDictSize
	switch {
	case err == nil || errors.Is(err, io.EOF):
	case errors.Is(err, zstd.ErrWindowSizeExceeded) || errors.Is(err, zstd.ErrDecoderSizeExceeded) || errors.As(err, &window):
		err = sheaf.TooLarge.New("unpacking it takes too large a window").WithCause(err).WithField("source").
			WithLimitf("%d MiB", decompress.MaxStreamWindow>>20).WithHint("compress it again without --long, or with a smaller dictionary")
	case isUnsupportedXZFilter(err):
		err = invalid("compress it again without --x86, --delta and the like", "its xz filters are not supported")
	}
	return n, err
}

// isUnsupportedXZFilter matches the message, because the library has no error value for it.
func isUnsupportedXZFilter(err error) bool { return strings.HasPrefix(err.Error(), "xz: unsupported") }

// Decompress decodes an HTTP content coding: gzip, zstd or deflate. The limits for archives apply.
func Decompress(ctx context.Context, coding string, r io.Reader, limits Limits) (io.ReadCloser, error) {
	in := &countingReader{ctx: ctx, r: r}
	head := bufio.NewReader(in)
	if _, err := head.Peek(1); errors.Is(err, io.EOF) {
		return io.NopCloser(head), nil // an empty file, sent uncompressed
	}
	var out io.ReadCloser
	var err error
	switch coding {
	case "gzip":
		out, err = decompress.Open(ctx, head, sheaf.Gzip)
	case "zstd":
		out, err = openZstd(head)
	case "deflate":
		out, err = openDeflate(head)
	default:
		err = errors.ErrUnsupported
	}
	if in.err != nil {
		return nil, in.err
	}
	if err != nil {
		return nil, decodeError(coding, err)
	}
	return &limitedDecoder{out, coding, in, limits.withDefaults(), 0}, nil
}

func decodeError(coding string, err error) error {
	if sheafErr, ok := errors.AsType[*sheaf.Error](err); ok {
		return sheafErr
	}
	return invalid("store the file again", "the data compressed by %s is corrupt", coding).WithCause(err)
}

// openDeflate reads deflate data in the zlib format, as the standard requires, or raw, as some servers send it.
func openDeflate(in *bufio.Reader) (io.ReadCloser, error) {
	head, err := in.Peek(2)
	if err != nil {
		return nil, err
	}
	if head[0]&15 == 8 && binary.BigEndian.Uint16(head)%31 == 0 {
		return zlib.NewReader(in)
	}
	return flate.NewReader(in), nil
}

// limitedDecoder is a decompressed stream of limited size.
type limitedDecoder struct {
	io.ReadCloser
	coding string
	in     *countingReader
	limits Limits
	n      int64
}

func (d *limitedDecoder) Read(p []byte) (int, error) {
	n, err := d.ReadCloser.Read(p)
	d.n += int64(n)
	switch {
	case d.in.err != nil:
		err = d.in.err // the cause; the decoder's error is less specific
	case d.n > d.limits.allowance(d.in.n):
		return 0, d.limits.exceededError("decompress %s data: the output exceeds the limit", d.coding)
	case err != nil && !errors.Is(err, io.EOF):
		err = decodeError(d.coding, err)
	}
	return n, err
}
