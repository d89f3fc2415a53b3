package archive

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/sourcetest"
	"github.com/sheaf-run/agent/sheaf"
)

// formats has a function for each format that writes files as an archive.
var formats = map[string]func(t *testing.T, files map[string]string) []byte{
	"tar": func(t *testing.T, files map[string]string) []byte {
		var all []tar.Header
		for name := range files {
			all = append(all, tar.Header{Name: name, Typeflag: tar.TypeReg})
		}
		return buildTar(t, files, all...)
	},
	"tar.gz": func(t *testing.T, files map[string]string) []byte {
		var b bytes.Buffer
		w := gzip.NewWriter(&b)
		writeAndClose(t, w, tarFiles(t, files))
		return b.Bytes()
	},
	"tar.zst": func(t *testing.T, files map[string]string) []byte {
		var b bytes.Buffer
		w, err := zstd.NewWriter(&b)
		if err != nil {
			t.Fatal(err)
		}
		writeAndClose(t, w, tarFiles(t, files))
		return b.Bytes()
	},
	"zip": buildZip,
}

func writeAndClose(t *testing.T, w io.WriteCloser, b []byte) {
	t.Helper()
	if _, err := w.Write(b); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
}

func tarFiles(t *testing.T, files map[string]string) []byte {
	var all []tar.Header
	for name := range files {
		all = append(all, tar.Header{Name: "./" + name, Typeflag: tar.TypeReg})
	}
	return buildTar(t, files, all...)
}

func buildTar(t *testing.T, files map[string]string, headers ...tar.Header) []byte {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, h := range headers {
		content := files[strings.TrimPrefix(h.Name, "./")]
		h.Mode = 0o644
		if h.Typeflag == tar.TypeReg {
			h.Size = int64(len(content))
		}
		if err := w.WriteHeader(&h); err != nil {
			t.Fatal(err)
		}
		if h.Typeflag == tar.TypeReg {
			if _, err := io.WriteString(w, content); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func buildZip(t *testing.T, files map[string]string) []byte {
	t.Helper()
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	for name, content := range files {
		f, err := w.CreateHeader(&zip.FileHeader{Name: name, Method: zip.Deflate, NonUTF8: true})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(f, content); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func packAndOpen(t *testing.T, content []byte, limits Limits) (*Files, error) {
	t.Helper()
	limits.Dir = t.TempDir()
	path := filepath.Join(t.TempDir(), "pack")
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	err = Pack(t.Context(), bytes.NewReader(content), f, limits)
	if left, _ := os.ReadDir(limits.Dir); len(left) > 0 {
		t.Errorf("got the temporary files %v, want none", left)
	}
	if err != nil {
		return nil, err
	}
	files, err := Open(path, nil)
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() { files.Close() })
	return files, nil
}

func TestSuite(t *testing.T) {
	for name, create := range formats {
		t.Run(name, func(t *testing.T) {
			sourcetest.Run(t, sourcetest.Harness{
				New: func(t *testing.T, files map[string]string) source.Source {
					members, err := packAndOpen(t, create(t, files), Limits{})
					if err != nil {
						t.Fatal(err)
					}
					return members
				},
				AnyBytes: name != "tar.gz" && name != "zip",
			})
		})
	}
}

func TestLinks(t *testing.T) {
	files, err := packAndOpen(t, buildTar(t, map[string]string{"d/file": "content"},
		tar.Header{Name: "./", Typeflag: tar.TypeDir}, tar.Header{Name: "d/", Typeflag: tar.TypeDir},
		tar.Header{Name: "before", Typeflag: tar.TypeSymlink, Linkname: "d/file"},
		tar.Header{Name: "d/file", Typeflag: tar.TypeReg},
		tar.Header{Name: "d/hard", Typeflag: tar.TypeLink, Linkname: "d/file"},
		tar.Header{Name: "d/up", Typeflag: tar.TypeSymlink, Linkname: "../before"},
		tar.Header{Name: "dir", Typeflag: tar.TypeSymlink, Linkname: "d"},
		tar.Header{Name: "through", Typeflag: tar.TypeSymlink, Linkname: "dir/./hard"},
		tar.Header{Name: "out", Typeflag: tar.TypeSymlink, Linkname: "d/../../x"},
		tar.Header{Name: "abs", Typeflag: tar.TypeSymlink, Linkname: "/etc/shadow"},
		tar.Header{Name: "gone", Typeflag: tar.TypeSymlink, Linkname: "nothing"},
		tar.Header{Name: "loop", Typeflag: tar.TypeSymlink, Linkname: "loop"},
		tar.Header{Name: "fifo", Typeflag: tar.TypeFifo},
		tar.Header{Name: "dev", Typeflag: tar.TypeChar},
	), Limits{})
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]sheaf.EntryKind{
		"d": sheaf.EntryDir, "before": sheaf.EntryFile, "d/file": sheaf.EntryFile, "d/hard": sheaf.EntryFile, "d/up": sheaf.EntryFile,
		"dir":     sheaf.EntryDirLink,
		"through": sheaf.EntryFile, "out": sheaf.EntryEscape, "abs": sheaf.EntryEscape, "gone": sheaf.EntryDangling,
		"loop": sheaf.EntryDangling,
		"fifo": sheaf.EntryFIFO, "dev": sheaf.EntryDevice,
	}
	for _, e := range sourcetest.List(t, files, source.Scope{}) {
		if want[e.Path] != e.Kind || (e.Link == "d") != (e.Path == "dir") {
			t.Errorf("%s is a %s to %q, want a %s", e.Path, e.Kind, e.Link, want[e.Path])
		}
		delete(want, e.Path)
		if e.Kind != sheaf.EntryFile {
			continue
		}
		f, err := files.Open(t.Context(), e.Path, e.Identity())
		if err != nil {
			t.Fatal(err)
		}
		if b, err := io.ReadAll(f); err != nil || string(b) != "content" {
			t.Errorf("%s: got %q, %v, want content", e.Path, b, err)
		}
		f.Close()
	}
	for path := range want {
		t.Errorf("got no entry for %s, want one", path)
	}
}

// TestHostile checks that hostile archives are rejected or contained, and that no member is written to disk by its
// name.
func TestHostile(t *testing.T) {
	reg := func(names ...string) []byte {
		var hs []tar.Header
		for _, n := range names {
			hs = append(hs, tar.Header{Name: n, Typeflag: tar.TypeReg})
		}
		return buildTar(t, nil, hs...)
	}
	link := func(h tar.Header) []byte { return buildTar(t, nil, tar.Header{Name: "a", Typeflag: tar.TypeDir}, h) }
	zeros := map[string]string{"zeros": strings.Repeat("\x00", 8<<20)}
	nested := formats["zip"](t, zeros)
	for name, c := range map[string]struct {
		content  []byte
		limits   Limits
		class    sheaf.Class
		wantText string
	}{
		"climbs":             {content: reg("a/../../etc/passwd"), class: sheaf.Invalid, wantText: "leads out of the archive"},
		"climbs in a zip":    {content: formats["zip"](t, map[string]string{"../../x": ""}), class: sheaf.Invalid, wantText: `"../../x"`},
		"long name":          {content: reg(strings.Repeat("x/", 3000) + "x"), class: sheaf.TooLarge, wantText: "6001 bytes"},
		"file and directory": {content: reg("a", "a/b"), class: sheaf.Invalid, wantText: "but it contains"},
		"hard link out": {content: link(tar.Header{Name: "x", Typeflag: tar.TypeLink, Linkname: "/etc/shadow"}),
			class: sheaf.Invalid, wantText: "hard link"},
		"hard link to no file": {content: link(tar.Header{Name: "x", Typeflag: tar.TypeLink, Linkname: "a"}), class: sheaf.Invalid,
			wantText: "hard link"},
		"link under a file": {content: link(tar.Header{Name: "a", Typeflag: tar.TypeSymlink, Linkname: "/tmp"}), class: sheaf.Invalid,
			wantText: "twice"},
		"empty":           {class: sheaf.Invalid, wantText: "not an archive"},
		"a program":       {content: []byte("\x7fELF" + strings.Repeat("x", 600)), class: sheaf.Invalid, wantText: "not an archive"},
		"cut tar":         {content: formats["tar"](t, zeros)[:4<<20], class: sheaf.Invalid, wantText: "corrupt"},
		"cut gzip":        {content: truncate(formats["tar.gz"](t, zeros)), class: sheaf.Invalid, wantText: "truncated"},
		"cut zstd":        {content: truncate(formats["tar.zst"](t, zeros)), class: sheaf.Invalid, wantText: "truncated"},
		"cut zip":         {content: truncate(formats["zip"](t, zeros)), class: sheaf.Invalid, wantText: "corrupt"},
		"no tar, no name": {content: gz(t, "no tar"), class: sheaf.Invalid, wantText: "without a name"},
		"more members":    {content: reg("a", "b", "c"), limits: Limits{Members: 2}, class: sheaf.TooLarge, wantText: "too many members"},
		"more bytes": {content: formats["tar.zst"](t, zeros), limits: Limits{Bytes: 1 << 20}, class: sheaf.TooLarge,
			wantText: `member "zeros"`},
		"a zip of more bytes": {content: nested, limits: Limits{Bytes: 1 << 20}, class: sheaf.TooLarge, wantText: `member "zeros"`},
	} {
		if _, err := packAndOpen(t, c.content, c.limits); sheaf.ClassOf(err) != c.class || !strings.Contains(err.Error(), c.wantText) {
			t.Errorf("%s: %v, want it %s and to contain %q", name, err, c.class, c.wantText)
		}
	}
	// An archive inside an archive is an ordinary file.
	files, err := packAndOpen(t, formats["zip"](t, map[string]string{"42.zip": string(nested)}), Limits{Bytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	if got := sourcetest.Paths(sourcetest.List(t, files, source.Scope{})); !slices.Equal(got, []string{"42.zip"}) {
		t.Errorf("got %q, want only 42.zip", got)
	}
}

func truncate(b []byte) []byte { return b[:len(b)*2/3] }

// zeroReader is an endless stream of zeros.
type zeroReader struct{}

func (zeroReader) Read(b []byte) (int, error) {
	clear(b)
	return len(b), nil
}

// TestBomb checks that beyond the free size, the unpacked size is limited in proportion to the packed size.
func TestBomb(t *testing.T) {
	r, w := io.Pipe()
	go func() {
		z := gzip.NewWriter(w)
		tw := tar.NewWriter(z)
		if tw.WriteHeader(&tar.Header{Name: "bomb", Typeflag: tar.TypeReg, Size: 1 << 40}) == nil {
			_, err := io.Copy(tw, zeroReader{})
			w.CloseWithError(err)
		}
	}()
	var out countingWriter
	err := Pack(t.Context(), r, &out, Limits{Ratio: 10, Free: 16 << 20})
	r.CloseWithError(errors.New("enough"))
	if sheaf.ClassOf(err) != sheaf.TooLarge || !strings.Contains(err.Error(), `"bomb"`) {
		t.Errorf("got %v, want TooLarge with %q", err, `"bomb"`)
	}
	if out > 64<<20 {
		t.Errorf("got %d bytes of output, want at most 64 MiB", out)
	}
}

type countingWriter int64

func (s *countingWriter) Write(b []byte) (int, error) {
	*s += countingWriter(len(b))
	return len(b), nil
}

// TestBrokenInput checks that a read error is returned, not the decoder's error that follows from it.
func TestBrokenInput(t *testing.T) {
	content := formats["tar.gz"](t, map[string]string{"a": strings.Repeat("abc", 100_000)})
	broken := errors.New("the line is cut")
	r := io.MultiReader(bytes.NewReader(content[:len(content)/2]), failingReader{broken})
	if err := Pack(t.Context(), r, io.Discard, Limits{}); !errors.Is(err, broken) {
		t.Errorf("got %v, want %v", err, broken)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := Pack(ctx, bytes.NewReader(content), io.Discard, Limits{}); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want context.Canceled", err)
	}
}

type failingReader struct{ err error }

func (f failingReader) Read([]byte) (int, error) { return 0, f.err }

func TestCorruptPack(t *testing.T) {
	var b bytes.Buffer
	if err := Pack(t.Context(), bytes.NewReader(formats["tar"](t, map[string]string{"a": "content", "b": "more"})), &b,
		Limits{}); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "pack")
	for i := range b.Len() {
		bad := bytes.Clone(b.Bytes())
		bad[i] ^= 0x40
		if err := os.WriteFile(path, bad, 0o600); err != nil {
			t.Fatal(err)
		}
		files, err := Open(path, nil)
		if err != nil {
			continue
		}
		detected := 0
		for _, name := range []string{"a", "b"} {
			f, err := files.Open(t.Context(), name, "")
			if err != nil {
				t.Fatal(err)
			}
			if _, err := io.ReadAll(f); err != nil {
				detected++
			}
			f.Close()
		}
		files.Close()
		if detected != 1 {
			t.Errorf("byte %d: got %d corrupt members, want 1", i, detected)
		}
	}
}
