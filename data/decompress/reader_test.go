package decompress

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// gzipped returns one member, with an extra field if that is not empty.
func gzipped(t *testing.T, text, extra string) []byte {
	t.Helper()
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	if extra != "" {
		w.Extra = []byte(extra)
	}
	if _, err := w.Write([]byte(text)); errors.Join(err, w.Close()) != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func contentSize(ctx context.Context, data []byte) (int64, error) {
	z, err := NewReader(ctx, bytes.NewReader(data), Detect(data), 0)
	if err != nil {
		return 0, err
	}
	defer z.Close()
	return io.Copy(io.Discard, z)
}

// TestBgzipNeedsItsEndMarker: a file that was cut between two blocks was read as if it were whole.
func TestBgzipNeedsItsEndMarker(t *testing.T) {
	const extra = "BC\x02\x00\x00\x00"
	block, marker, plain := gzipped(t, "a\n", extra), gzipped(t, "", extra), gzipped(t, "a\n", "")
	for name, tc := range map[string]struct {
		data      []byte
		truncated bool
	}{
		"whole":              {slices.Concat(block, block, marker), false},
		"two files":          {slices.Concat(block, marker, block, marker), false},
		"gzip":               {slices.Concat(plain, plain), false},
		"zero bytes":         {slices.Concat(plain, make([]byte, 512)), false},
		"cut":                {slices.Concat(block, block), true},
		"second file cut":    {slices.Concat(block, marker, block), true},
		"cut and zero bytes": {slices.Concat(block, make([]byte, 99)), true},
	} {
		_, err := contentSize(t.Context(), tc.data)
		if (err != nil) != tc.truncated || err != nil && !strings.Contains(err.Error(), "truncated") {
			t.Errorf("%s: got %v, want truncated: %t", name, err, tc.truncated)
		}
	}
}

// frame returns a zstd frame with a header and blocks of 128 KiB of one repeated byte.
func frame(header []byte, blocks int) []byte {
	b := append([]byte{0x28, 0xb5, 0x2f, 0xfd}, header...)
	b = append(b, bytes.Repeat([]byte{2, 0, 0x10, 'x'}, blocks-1)...)
	return append(b, 3, 0, 0x10, 'x')
}

// TestLargeWindows: files of zstd --long=31 were rejected, and those of one segment were called corrupt.
func TestLargeWindows(t *testing.T) {
	const block = 128 << 10
	segment := func(size uint32) []byte { return binary.LittleEndian.AppendUint32([]byte{0xa0}, size) }
	for name, tc := range map[string]struct {
		data []byte
		size int64
		want string
	}{
		"a stream":       {frame([]byte{0, 21 << 3}, 2), 2 * block, ""},
		"a file":         {frame(segment(1025*block), 1025), 1025 * block, ""},
		"a larger one":   {frame([]byte{0, 22 << 3}, 1), 0, "limit 2 GiB"},
		"a large file":   {frame(segment(3<<30), 1), 0, "limit 2 GiB"},
		"too much of it": {frame([]byte{0, 19 << 3}, 9999), 0, "expands too much"},
	} {
		n, err := contentSize(t.Context(), tc.data)
		if tc.want == "" && (err != nil || n != tc.size) ||
			tc.want != "" && (sheaf.ClassOf(err) != sheaf.TooLarge || !strings.Contains(err.Error(), tc.want)) {
			t.Errorf("%s: got %d bytes and %v, want %d and %q", name, n, err, tc.size, tc.want)
		}
	}
	largeWindow <- struct{}{}
	defer func() { <-largeWindow }()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := contentSize(ctx, frame([]byte{0, 21 << 3}, 1)); !errors.Is(err, context.Canceled) {
		t.Errorf("while another large window is in use: got %v, want to wait until the context ends", err)
	}
}
