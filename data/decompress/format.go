package decompress

import (
	"bufio"
	"bytes"
	"compress/bzip2"
	"context"
	"io"
	"strings"

	"github.com/ulikunitz/xz"

	"github.com/sheaf-run/agent/sheaf"
)

// The formats that can be read only from their beginning. The others are [sheaf.Gzip] and [sheaf.Zstd].
const (
	Bzip2 = "bzip2"
	XZ    = "xz"
)

// lz4 is only detected, for error messages.
const lz4 = "lz4"

// PrefixSize is the number of bytes that [Format] needs.
const PrefixSize = 10

// MaxStreamWindow limits the memory that a stream may request, in bytes. The windows of zstd --ultra -22 and xz -9 are smaller.
const MaxStreamWindow = 128 << 20

// Format returns the compression of a file by its first bytes, or "". It never matches text: a column may be called BZh1.
func Format(prefix []byte) string {
	has := func(offset int, magic string) bool {
		return bytes.HasPrefix(prefix[min(offset, len(prefix)):], []byte(magic))
	}
	switch {
	case has(0, "\x1f\x8b\x08"):
		return sheaf.Gzip
	case has(0, "\x28\xb5\x2f\xfd"), has(1, "\x2a\x4d\x18") && prefix[0]&0xf0 == 0x50: // pzstd begins with a skippable frame
		return sheaf.Zstd
	case has(0, "BZh") && (has(4, "1AY&SY") || has(4, "\x17rE8P")): // a block, or the end of an empty file
		return Bzip2
	case has(0, "\xfd7zXZ\x00"):
		return XZ
	case has(0, "\x04\x22\x4d\x18"):
		return lz4
	}
	return ""
}

// Detect is like [Format] for the formats of [NewReader]. Other files count as plain.
func Detect(prefix []byte) string {
	if format := Format(prefix); format == sheaf.Gzip || format == sheaf.Zstd {
		return format
	}
	return ""
}

// IsSupported reports whether [Open] reads a format.
func IsSupported(format string) bool { return format != "" && format != lz4 }

// Open decompresses a whole file. Closing the result does not close in.
func Open(ctx context.Context, in io.Reader, format string) (io.ReadCloser, error) {
	switch format {
	case Bzip2:
		return io.NopCloser(bzip2.NewReader(in)), nil
	case XZ:
		z, err := xz.ReaderConfig{DictCap: MaxStreamWindow}.NewReader(bufio.NewReader(in))
		if err != nil {
			return nil, err
		}
		return io.NopCloser(z), nil
	}
	z, err := NewReader(ctx, in, format, 0)
	if err != nil {
		return nil, err
	}
	return memberReader{z}, nil
}

type memberReader struct{ *Reader }

func (m memberReader) Close() error {
	m.Reader.Close()
	return nil
}

// TrimSuffix returns a path without the suffix of gzip or zstd.
func TrimSuffix(file string) string {
	return trimSuffix(file, ".gz", ".bgz", ".bgzf", ".gzip", ".zst", ".zstd")
}

// TrimAnySuffix is like [TrimSuffix] for all formats of [Open].
func TrimAnySuffix(file string) string { return trimSuffix(TrimSuffix(file), ".xz", ".bz2") }

func trimSuffix(file string, suffixes ...string) string {
	for _, suffix := range suffixes {
		if n := len(file) - len(suffix); n > 0 && file[n-1] != '/' && strings.EqualFold(file[n:], suffix) {
			return file[:n]
		}
	}
	return file
}
