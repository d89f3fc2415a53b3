package archive

import (
	"archive/zip"
	"bytes"
	"compress/flate"
	"encoding/binary"
	"hash/crc32"
	"io"
	"maps"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz/lzma"

	"github.com/sheaf-run/agent/sheaf"
)

// zipWith returns a zip with the given headers. Each member has the content, already compressed as raw.
func zipWith(t *testing.T, content, raw string, headers ...zip.FileHeader) []byte {
	t.Helper()
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	for _, h := range headers {
		h.CRC32, h.UncompressedSize64, h.CompressedSize64 = crc32.ChecksumIEEE([]byte(content)), uint64(len(content)), uint64(len(raw))
		f, err := w.CreateRaw(&h)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(f, raw); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// TestMethodsOfZip checks compression methods other than Deflate. Windows Explorer uses Deflate64 for large files.
func TestMethodsOfZip(t *testing.T) {
	const content = "a,b\n1,2\n"
	pack := func(w io.WriteCloser, err error, b *bytes.Buffer) string {
		if err != nil {
			t.Fatal(err)
		}
		writeAndClose(t, w, []byte(content))
		return b.String()
	}
	var deflated, zstdData bytes.Buffer
	f, err := flate.NewWriter(&deflated, flate.DefaultCompression)
	short := pack(f, err, &deflated) // without a long match, Deflate and Deflate64 are the same
	z, err := zstd.NewWriter(&zstdData)
	var lzmaData bytes.Buffer
	l, lerr := lzma.WriterConfig{Size: int64(len(content))}.NewWriter(&lzmaData)
	raw := pack(l, lerr, &lzmaData)
	raw = "\x09\x14\x05\x00" + raw[:5] + raw[13:] // 7-Zip writes no length there
	for method, raw := range map[uint16]string{
		zip.Store: content, zip.Deflate: short, 9: short, 12: string(fromBase64(t, bzipSample)), 14: raw, 93: pack(z, err, &zstdData),
		95: string(fromBase64(t, xzSample)),
	} {
		files, err := packAndOpen(t, zipWith(t, content, raw, zip.FileHeader{Name: "a.csv", Method: method}), Limits{})
		if err != nil {
			t.Errorf("method %d: %v", method, err)
			continue
		}
		if got := contents(t, files); !maps.Equal(got, map[string]string{"a.csv": content}) {
			t.Errorf("method %d: got %q, want a.csv with its content", method, got)
		}
		if _, err := packAndOpen(t, zipWith(t, content+"x", raw, zip.FileHeader{Name: "a.csv", Method: method}), Limits{}); err == nil ||
			!strings.Contains(err.Error(), "corrupt") {
			t.Errorf("method %d with another checksum: got %v, want an error with %q", method, err, "corrupt")
		}
	}
	for method, wantText := range map[uint16]string{98: "method 98 (PPMd), which is not supported", 77: "method 77, which"} {
		if _, err := packAndOpen(t, zipWith(t, content, "xx", zip.FileHeader{Name: "a.csv", Method: method}),
			Limits{}); sheaf.ClassOf(err) != sheaf.Invalid || !strings.Contains(err.Error(), wantText) {
			t.Errorf("method %d: got %v, want Invalid with %q", method, err, wantText)
		}
	}
}

// TestNamesOfZip checks names as Windows tools write them: with \ for /, and in the DOS code page.
func TestNamesOfZip(t *testing.T) {
	const dos, unix, ntfs = madeByDOS << 8, 3 << 8, madeByNTFS << 8
	unicodeExtra := func(name, path string) []byte {
		field := binary.LittleEndian.AppendUint32([]byte{1}, crc32.ChecksumIEEE([]byte(name)))
		field = append(field, path...)
		b := binary.LittleEndian.AppendUint16(nil, unicodePath)
		return append(binary.LittleEndian.AppendUint16(b, uint16(len(field))), field...)
	}
	for _, c := range []struct {
		name  string
		made  uint16
		flags uint16
		extra []byte
		want  string
	}{
		{name: `data\2024\a.csv`, made: dos, want: "data/2024/a.csv"},
		{name: `data\a.csv`, made: ntfs, want: "data/a.csv"},
		{name: `data\a.csv`, made: unix, want: `data\a.csv`},
		{name: `data/a\b.csv`, made: dos, want: `data/a\b.csv`},
		{name: "Z\x81rich.csv", made: dos, want: "Zürich.csv"},
		{name: "Z\x81rich.csv", made: unix, want: "Z\x81rich.csv"},
		{name: "Zürich.csv", made: dos, want: "Zürich.csv"},
		{name: "Zürich.csv", made: dos, flags: flagUTF8, want: "Zürich.csv"},
		{name: "Z_rich.csv", made: dos, extra: append([]byte{1, 0, 1, 0, 'x'}, unicodeExtra("Z_rich.csv", "Zürich.csv")...),
			want: "Zürich.csv"},
		{name: "renamed.csv", made: unix, extra: unicodeExtra("Z_rich.csv", "Zürich.csv"), want: "renamed.csv"},
		{name: "a.csv", made: unix, extra: []byte{0x75, 0x70, 99, 0, 1}, want: "a.csv"},
	} {
		if got := zipName(&zip.FileHeader{Name: c.name, CreatorVersion: c.made, Flags: c.flags, Extra: c.extra}); got != c.want {
			t.Errorf("%q, made by %d, is %q, want %q", c.name, c.made>>8, got, c.want)
		}
	}
	// A directory from such a tool, a file that macOS adds, and a repeated member.
	files, err := packAndOpen(t, zipWith(t, "x", "x", zip.FileHeader{Name: `data\a`}, zip.FileHeader{Name: "__MACOSX/._b"},
		zip.FileHeader{Name: "b"}, zip.FileHeader{Name: "b"}), Limits{})
	if err != nil {
		t.Fatal(err)
	}
	if got := contents(t, files); !maps.Equal(got,
		map[string]string{"data": "(directory)", "data/a": "x", "__MACOSX": "(directory)", "__MACOSX/._b": "x", "b": "x"}) {
		t.Errorf("got %q, want data/a, b and their macOS metadata", got)
	}
}

// TestZipOfMany checks a zip64 archive with more members than the original format can count.
func TestZipOfMany(t *testing.T) {
	headers := make([]zip.FileHeader, 1<<16+1)
	for i := range headers {
		headers[i].Name = string([]byte{'a' + byte(i>>12&15), 'a' + byte(i>>8&15), 'a' + byte(i>>4&15), 'a' + byte(i&15),
			'a' + byte(i>>16)})
	}
	content := zipWith(t, "", "", headers...)
	if err := Pack(t.Context(), bytes.NewReader(content), io.Discard, Limits{Members: len(headers)}); err != nil {
		t.Error(err)
	}
	split := append([]byte("PK\x07\x08"), zipWith(t, "x", "x", zip.FileHeader{Name: "a"})...)
	if err := Pack(t.Context(), bytes.NewReader(split), io.Discard, Limits{}); err != nil {
		t.Error(err)
	}
}
