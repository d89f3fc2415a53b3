package archive

import (
	"bufio"
	"bytes"
	"compress/bzip2"
	"compress/flate"
	"compress/zlib"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"strings"

	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz"
	"github.com/ulikunitz/xz/lzma"

	"github.com/sheaf-run/agent/data/decompress"
	"github.com/sheaf-run/agent/sheaf"
)

// maxWindow limits the memory that a stream may request. The windows of zstd --ultra -22 and xz -9 are smaller.
const maxWindow = 128 << 20

// compression is a format that compresses a whole file.
type compression struct {
	suffix string // file name suffix
	tarred string // suffix of a compressed tar
	open   func(context.Context, io.Reader) (io.ReadCloser, error)
}

var (
	gzipped    = &compression{".gz", ".tgz", openGzip}
	zstandard  = &compression{".zst", ".tzst", openFrames}
	bzipped    = &compression{".bz2", ".tbz2", openBzip2}
	xzipped    = &compression{".xz", ".txz", func(_ context.Context, r io.Reader) (io.ReadCloser, error) { return openXZ(r) }}
	moreSuffix = map[string]string{".tbz": ".tbz2", ".tb2": ".tbz2", ".taz": ".tgz", ".gzip": ".gz", ".zstd": ".zst"}
)

// compressionOf detects the compression of a file by its first bytes. It returns nil for an uncompressed file.
func compressionOf(begin []byte) *compression {
	switch {
	case bytes.HasPrefix(begin, []byte{0x1f, 0x8b}):
		return gzipped
	case bytes.HasPrefix(begin, []byte{0x28, 0xb5, 0x2f, 0xfd}), len(begin) > 4 && begin[0]&0xf0 == 0x50 &&
		bytes.Equal(begin[1:4], []byte{0x2a, 0x4d, 0x18}):
		return zstandard // a skippable frame, with which the output of pzstd begins
	case len(begin) > 4 && bytes.HasPrefix(begin, []byte("BZh")) && begin[3] >= '1' && begin[3] <= '9':
		return bzipped
	case bytes.HasPrefix(begin, []byte("\xfd7zXZ\x00")):
		return xzipped
	}
	return nil
}

// without returns the name of the unpacked file, and whether the name says that it is a tar.
func (c *compression) without(name string) (rest string, tarred bool) {
	lower := strings.ToLower(name)
	for suffix, same := range moreSuffix {
		if strings.HasSuffix(lower, suffix) && (same == c.suffix || same == c.tarred) {
			name, lower = name[:len(name)-len(suffix)]+same, strings.TrimSuffix(lower, suffix)+same
		}
	}
	switch {
	case strings.HasSuffix(lower, c.tarred):
		return name[:len(name)-len(c.tarred)] + ".tar", true
	case strings.HasSuffix(lower, c.suffix):
		rest = name[:len(name)-len(c.suffix)]
		return rest, strings.HasSuffix(strings.ToLower(rest), ".tar")
	}
	return name, false
}

func openGzip(ctx context.Context, r io.Reader) (io.ReadCloser, error) {
	z, err := decompress.NewReader(ctx, r, sheaf.Gzip, 0)
	return members{z}, err
}

func openFrames(ctx context.Context, r io.Reader) (io.ReadCloser, error) {
	z, err := decompress.NewReader(ctx, r, sheaf.Zstd, 0)
	return members{z}, err
}

// members reads a file of gzip members or zstd frames.
type members struct{ *decompress.Reader }

func (m members) Close() error {
	m.Reader.Close()
	return nil
}

func openBzip2(_ context.Context, r io.Reader) (io.ReadCloser, error) {
	return io.NopCloser(bzip2.NewReader(r)), nil
}

// openZstd reads a member of a zip or an HTTP content coding. Many are open at once, so their windows are small.
func openZstd(r io.Reader) (io.ReadCloser, error) {
	z, err := zstd.NewReader(r, zstd.WithDecoderMaxWindow(maxWindow), zstd.WithDecoderConcurrency(1))
	if err != nil {
		return nil, err
	}
	return named{z.IOReadCloser()}, nil
}

func openXZ(r io.Reader) (io.ReadCloser, error) {
	z, err := xz.ReaderConfig{DictCap: maxWindow}.NewReader(bufio.NewReader(r))
	if err != nil {
		return nil, err
	}
	return named{io.NopCloser(z)}, nil
}

// named tells unsupported features of a format from damaged data.
type named struct{ io.ReadCloser }

func (s named) Read(b []byte) (int, error) {
	n, err := s.ReadCloser.Read(b)
	var window *lzma.ErrDictSize
	switch {
	case err == nil || errors.Is(err, io.EOF):
	case errors.Is(err, zstd.ErrWindowSizeExceeded) || errors.Is(err, zstd.ErrDecoderSizeExceeded) || errors.As(err, &window):
		err = sheaf.TooLarge.New("unpacking it takes too large a window").WithCause(err).WithField("source").
			WithLimitf("%d MiB", maxWindow>>20).WithHint("compress it again without --long, or with a smaller dictionary")
	case strings.HasPrefix(err.Error(), "xz: unsupported"): // the package has no error value for it
		err = invalid("compress it again without --x86, --delta and the like", "its xz filters are not supported")
	}
	return n, err
}

// Decompress decodes an HTTP content coding: gzip, zstd or deflate. The limits for archives apply.
func Decompress(ctx context.Context, coding string, r io.Reader, limits Limits) (io.ReadCloser, error) {
	in := &input{ctx: ctx, r: r}
	head := bufio.NewReader(in)
	if _, err := head.Peek(1); errors.Is(err, io.EOF) {
		return io.NopCloser(head), nil // an empty file, sent uncompressed
	}
	var out io.ReadCloser
	var err error
	switch coding {
	case "gzip":
		out, err = openGzip(ctx, head)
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
		return nil, unpacking(coding, err)
	}
	return &decompressed{out, coding, in, limits.filled(), 0}, nil
}

func unpacking(coding string, err error) error {
	if own, ok := errors.AsType[*sheaf.Error](err); ok {
		return own
	}
	e := invalid("store the file again", "the data compressed by %s is damaged", coding)
	e.Err = err
	return e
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

// decompressed is a decompressed stream of limited size.
type decompressed struct {
	io.ReadCloser
	coding string
	in     *input
	limits Limits
	n      int64
}

func (d *decompressed) Read(p []byte) (int, error) {
	n, err := d.ReadCloser.Read(p)
	switch d.n += int64(n); {
	case d.in.err != nil:
		err = d.in.err // the cause; the decoder's error says less
	case d.n > d.limits.after(d.in.n):
		return 0, d.limits.exceeded("unpacking what %s had packed stopped: more comes out than may", d.coding)
	case err != nil && !errors.Is(err, io.EOF):
		err = unpacking(d.coding, err)
	}
	return n, err
}
