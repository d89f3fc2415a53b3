package archive

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"maps"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/sheaf-run/agent/sheaf"
)

func gz(t *testing.T, content string) []byte {
	t.Helper()
	var b bytes.Buffer
	writeAndClose(t, gzip.NewWriter(&b), []byte(content))
	return b.Bytes()
}

func zst(t *testing.T, content string) []byte {
	t.Helper()
	var b bytes.Buffer
	w, err := zstd.NewWriter(&b)
	if err != nil {
		t.Fatal(err)
	}
	writeAndClose(t, w, []byte(content))
	return b.Bytes()
}

// fromBase64 decodes a compressed stream from base64, for formats that Go cannot write.
func fromBase64(t *testing.T, content string) []byte {
	t.Helper()
	b, err := base64.StdEncoding.DecodeString(content)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// "a,b\n1,2\n", compressed by bzip2 and by xz.
const (
	bzipSample = "QlpoOTFBWSZTWb+HQH8AAANZAAAQAAQwADAAIAAwwAhpsogjJ4u5IpwoSF/DoD+A"
	xzSample   = "/Td6WFoAAATm1rRGAgAhARYAAAB0L+WjAQAHYSxiCjEsMgoAvpy9SbUSKv4AASAIuxnZux+2830BAAAAAARZWg=="
)

// TestZeroPaddedArchive: a .tar.gz with zeros at its end, as tapes and some tools write, was rejected although gzip -t accepts it.
func TestZeroPaddedArchive(t *testing.T) {
	want := map[string]string{"a.csv": "a,b\n", "b.csv": "1,2\n"}
	padded := append(gz(t, string(tarFiles(t, want))), make([]byte, 512)...)
	files, err := packAndOpen(t, padded, Limits{Name: "all.tar.gz"})
	if err != nil {
		t.Fatalf("got %v, want no error", err)
	}
	if got := contents(t, files); !maps.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestOneFile checks that a single compressed file is unpacked, not reported as a corrupt archive.
func TestOneFile(t *testing.T) {
	const content = "a,b\n1,2\n"
	zeros := strings.Repeat("\x00", 4096)
	for name, c := range map[string]struct {
		content    []byte
		file, want string
	}{
		"a.csv.gz":      {gz(t, content), "a.csv", content},
		"A.CSV.GZ":      {gz(t, content), "A.CSV", content},
		"a.csv":         {gz(t, content), "a.csv", content},
		"a.csv.zst":     {zst(t, content), "a.csv", content},
		"a.csv.bz2":     {fromBase64(t, bzipSample), "a.csv", content},
		"a.csv.xz":      {fromBase64(t, xzSample), "a.csv", content},
		"empty.gz":      {gz(t, ""), "empty", ""},
		"a.tgz":         {gz(t, content), "a.tar", content},
		"disk.img.gz":   {gz(t, zeros+content), "disk.img", zeros + content},
		"parts.gz":      {append(gz(t, "a,b\n"), gz(t, "1,2\n")...), "parts", content},
		"padded.gz":     {append(gz(t, content), make([]byte, 512)...), "padded", content},
		"two.tar.gz.gz": {gz(t, string(gz(t, content))), "two.tar.gz", string(gz(t, content))},
		"zip.gz":        {gz(t, string(buildZip(t, map[string]string{"a": "b"}))), "zip", string(buildZip(t, map[string]string{"a": "b"}))},
	} {
		files, err := packAndOpen(t, c.content, Limits{Name: name})
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if got := contents(t, files); !maps.Equal(got, map[string]string{c.file: c.want}) {
			t.Errorf("%s: got %q, want %q in %s", name, got, c.want, c.file)
		}
	}
	for name, c := range map[string]struct {
		content  []byte
		wantText string
	}{
		"/":            {gz(t, content), "#unpack&name="},
		"cut.gz":       {gz(t, content)[:20], "truncated"},
		"more.gz":      {append(gz(t, content), "more"...), "after the end"},
		"padded.gz":    {append(append(gz(t, content), make([]byte, 99)...), 'x'), "after the end"},
		"zeros.tar.gz": {gz(t, zeros+content), "begins with zeros"},
	} {
		_, err := packAndOpen(t, c.content, Limits{Name: name})
		var sheafErr *sheaf.Error
		if !errors.As(err, &sheafErr) || sheafErr.Class != sheaf.Invalid || !strings.Contains(err.Error()+sheafErr.Hint, c.wantText) {
			t.Errorf("%s: %v, want it to contain %q", name, err, c.wantText)
		}
	}
}

// TestPartsOfZstd checks the output of pzstd, which has a skippable frame before each part.
func TestPartsOfZstd(t *testing.T) {
	var b []byte
	content := string(formats["tar"](t, map[string]string{"a": "content"}))
	for _, part := range []string{content[:700], content[700:]} {
		packed := zst(t, part)
		b = append(b, 0x50, 0x2a, 0x4d, 0x18, 4, 0, 0, 0)
		b = binary.LittleEndian.AppendUint32(b, uint32(len(packed)))
		b = append(b, packed...)
	}
	files, err := packAndOpen(t, b, Limits{Name: "x.tar.zst"})
	if err != nil {
		t.Fatal(err)
	}
	if got := contents(t, files); !maps.Equal(got, map[string]string{"a": "content"}) {
		t.Errorf("got %q, want one file a", got)
	}
}

// TestWindow checks that a stream that needs too much memory is not reported as corrupt.
func TestWindow(t *testing.T) {
	files := fromBase64(t, xzSample)
	files[12+4] = 37 // a dictionary of 1.5 GiB
	binary.LittleEndian.PutUint32(files[12+8:], crc32.ChecksumIEEE(files[12:12+8]))
	for limit, content := range map[string][]byte{
		"128 MiB": files, "2 GiB": {0x28, 0xb5, 0x2f, 0xfd, 0, 22 << 3, 1, 0, 0}, // 4 GiB
	} {
		if _, err := packAndOpen(t, content, Limits{Name: "x"}); sheaf.ClassOf(err) != sheaf.TooLarge ||
			!strings.Contains(err.Error(), limit) {
			t.Errorf("got %v, want the limit %s", err, limit)
		}
	}
	long := []byte{0x28, 0xb5, 0x2f, 0xfd, 0, 21 << 3, 1<<3 | 1, 0, 0, 'a'} // zstd --long=31
	if files, err := packAndOpen(t, long, Limits{Name: "x.zst"}); err != nil || contents(t, files)["x"] != "a" {
		t.Errorf("a window of 2 GiB: got %v, want its content", err)
	}
}

// TestUnsupportedFormatsAreNamed checks that the error for an unsupported format names the format.
func TestUnsupportedFormatsAreNamed(t *testing.T) {
	for prefix, wantText := range map[string]string{
		"7z\xbc\xaf\x27\x1c": "7-Zip", "Rar!\x1a\x07\x01\x00": "RAR", "\x1f\x9d\x90": "(.Z)", "LZIP\x01": "lzip", "\x04\x22\x4d\x18": "lz4",
		"070701": "cpio", "id,v\n": "not an archive",
	} {
		err := Pack(t.Context(), strings.NewReader(prefix+strings.Repeat("x", 999)), io.Discard, Limits{Name: "x"})
		if sheaf.ClassOf(err) != sheaf.Invalid || !strings.Contains(err.Error(), wantText) || strings.Contains(err.Error(), "corrupt") {
			t.Errorf("%q: got %v, want Invalid with %q, and no report of corruption", prefix, err, wantText)
		}
	}
}
