package archive

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/sourcetest"
	"github.com/sheaf-run/agent/sheaf"
)

// oldTarHeader returns a tar header without the magic number of newer archives.
func oldTarHeader(name string, kind byte, size int, link string) []byte {
	b := make([]byte, blockSize)
	copy(b, name)
	copy(b[100:], "0000644\x000000000\x000000000\x00")
	copy(b[124:], fmt.Sprintf("%011o\x0000000000000\x00", size))
	b[156] = kind
	copy(b[157:], link)
	return setChecksum(b)
}

// setChecksum sets a header's checksum.
func setChecksum(b []byte) []byte {
	copy(b[148:], "        ")
	n := 0
	for _, c := range b {
		n += int(c)
	}
	copy(b[148:], fmt.Sprintf("%06o\x00 ", n))
	return b
}

// padBlocks pads content to whole tar blocks.
func padBlocks(content string) []byte {
	return append([]byte(content), make([]byte, (blockSize-len(content)%blockSize)%blockSize)...)
}

// contents returns the contents of a source's files, and the kinds of its other entries.
func contents(t *testing.T, files source.Source) map[string]string {
	t.Helper()
	all := map[string]string{}
	for _, e := range sourcetest.List(t, files, source.Scope{}) {
		if e.Kind != sheaf.EntryFile {
			all[e.Path] = "(" + e.Kind.String() + ")"
			continue
		}
		f, err := files.Open(t.Context(), e.Path, e.Identity())
		if err != nil {
			t.Fatal(err)
		}
		b, err := io.ReadAll(f)
		if err != nil {
			t.Fatal(err)
		}
		f.Close()
		all[e.Path] = string(b)
	}
	return all
}

// TestKindsOfTar checks that all variants of tar that GNU tar reads are accepted.
func TestKindsOfTar(t *testing.T) {
	end := make([]byte, 2*blockSize)
	file := append(oldTarHeader("d/a.csv", '0', 5, ""), padBlocks("old a")...)
	both := map[string]string{"d": "(directory)", "d/a.csv": "old a"}
	sparse := oldTarHeader("d/a.csv", 'S', 3, "")
	copy(sparse[257:], "ustar  \x00")
	copy(sparse[386:], fmt.Sprintf("%011o\x00%011o\x00", 4, 3)) // three bytes at offset 4
	copy(sparse[483:], fmt.Sprintf("%011o\x00", 9))
	pax := func(records ...string) []byte {
		content := ""
		for _, r := range records {
			n := len(r) + 2
			for n != len(fmt.Sprintf("%d %s\n", n, r)) {
				n++
			}
			content += fmt.Sprintf("%d %s\n", n, r)
		}
		return append(setChecksum(append(oldTarHeader("PaxHeaders/x", 'x', len(content), "")[:257],
			append([]byte("ustar\x0000"), make([]byte, blockSize-265)...)...)), padBlocks(content)...)
	}
	marked := func(h []byte) []byte {
		copy(h[257:], "ustar\x0000")
		return setChecksum(h)
	}
	for name, c := range map[string]struct {
		content [][]byte
		want    map[string]string
	}{
		"of Unix version 7":           {[][]byte{file, end}, both},
		"without an end":              {[][]byte{file}, both},
		"with a label":                {[][]byte{oldTarHeader("/Backup 1", 'V', 0, ""), file, end}, both},
		"of an incremental backup":    {[][]byte{oldTarHeader("d/", 'D', 9, ""), padBlocks("Ya.csv\x00\x00\x00"), file, end}, both},
		"with a contiguous file":      {[][]byte{oldTarHeader("d/a.csv", '7', 5, ""), padBlocks("old a"), end}, both},
		"of a type that nobody knows": {[][]byte{oldTarHeader("d/a.csv", 'Q', 5, ""), padBlocks("old a"), end}, both},
		"appended to": {[][]byte{file, oldTarHeader("d/a.csv", '0', 3, ""), padBlocks("new"), end},
			map[string]string{"d": "(directory)", "d/a.csv": "new"}},
		"appended to by a link": {[][]byte{file, oldTarHeader("b", '0', 1, ""), padBlocks("b"), oldTarHeader("d/a.csv", '2', 0, "../b"),
			end},
			map[string]string{"d": "(directory)", "b": "b", "d/a.csv": "b"}},
		"with another name of what went": {[][]byte{file, oldTarHeader("b", '1', 0, "d/a.csv"), oldTarHeader("d/a.csv", '0', 3, ""),
			padBlocks("new"),
			end},
			map[string]string{"d": "(directory)", "b": "old a", "d/a.csv": "new"}},
		"with another name of a link": {[][]byte{file, oldTarHeader("d/l", '2', 0, "a.csv"), oldTarHeader("d/m", '1', 0, "d/l"), end},
			map[string]string{"d": "(directory)", "d/a.csv": "old a", "d/l": "old a", "d/m": "old a"}},
		"with holes, of GNU tar": {[][]byte{setChecksum(sparse), padBlocks("abc"), end},
			map[string]string{"d": "(directory)", "d/a.csv": "\x00\x00\x00\x00abc\x00\x00"}},
		"with holes, of pax": {[][]byte{pax("GNU.sparse.major=1", "GNU.sparse.minor=0", "GNU.sparse.name=d/a.csv", "GNU.sparse.realsize=9"),
			marked(oldTarHeader("d/GNUSparseFile.1/a.csv", '0', blockSize+3, "")), padBlocks("1\n4\n3\n"), padBlocks("abc"), end},
			map[string]string{"d": "(directory)", "d/a.csv": "\x00\x00\x00\x00abc\x00\x00"}},
		"with a name beyond the header": {[][]byte{pax("path=d/"+strings.Repeat("ü", 200), "mtime=1.5", "LIBARCHIVE.xattr.user.x=eA"),
			marked(oldTarHeader("x", '0', 1, "")), padBlocks("x"), end},
			map[string]string{"d": "(directory)", "d/" + strings.Repeat("ü", 200): "x"}},
		"without members": {[][]byte{end, make([]byte, 18*blockSize)}, map[string]string{}},
	} {
		files, err := packAndOpen(t, bytes.Join(c.content, nil), Limits{})
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if got := contents(t, files); !maps.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
	for name, c := range map[string]struct {
		content  [][]byte
		wantText string
	}{
		"of which another part is needed": {[][]byte{oldTarHeader("a", 'M', 1, ""), padBlocks("x")}, "another volume"},
		"that begins with zeros":          {[][]byte{end, padBlocks("data")}, "begins with zeros"},
	} {
		if _, err := packAndOpen(t, bytes.Join(c.content, nil), Limits{}); sheaf.ClassOf(err) != sheaf.Invalid ||
			!strings.Contains(err.Error(), c.wantText) {
			t.Errorf("%s: got %v, want Invalid with %q", name, err, c.wantText)
		}
	}
}

// TestLongNames checks names and link targets that GNU tar and pax store outside the header.
func TestLongNames(t *testing.T) {
	long := strings.Repeat("long/", 60) + "name"
	for _, format := range []tar.Format{tar.FormatGNU, tar.FormatPAX} {
		files, err := packAndOpen(t, buildTar(t, map[string]string{long: "x"},
			tar.Header{Name: long, Typeflag: tar.TypeReg, Format: format},
			tar.Header{Name: "l", Typeflag: tar.TypeSymlink, Linkname: long, Format: format}), Limits{})
		if err != nil {
			t.Fatal(err)
		}
		if got := contents(t, files); got[long] != "x" || got["l"] != "x" {
			t.Errorf("%v: got %q, want the long name and its link", format, slices.Sorted(maps.Keys(got)))
		}
	}
}
