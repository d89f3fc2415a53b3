package parquet

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// samples has the rows of the files in testdata. That of pyarrow has page indexes, a list column and an empty row group; that of DuckDB
// has Bloom filters; that of pandas has the index RangeIndex(5, -10, -3, name="id"), and two rows in a row group.
var samples = map[string]int64{"pyarrow": 200, "duckdb": 8192, "pandas": 5, "empty": 0}

func readSample(t testing.TB, name string) []byte {
	t.Helper()
	data, err := os.ReadFile("testdata/" + name + ".parquet")
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func memoryFile(data []byte) File {
	return File{ReaderAt: bytes.NewReader(data), Size: int64(len(data)), Copy: func(w io.Writer, offset, length int64) error {
		_, err := w.Write(data[offset : offset+length])
		return err
	}}
}

// contents returns the rows and the pages of each row group.
func contents(t *testing.T, data []byte) (rows int64, pages []string) {
	t.Helper()
	at, err := memoryFile(data).locateFooter()
	if err != nil {
		t.Fatal(err)
	}
	groups, _, err := parseFooter(t.Context(), data[at.from:at.to], at.from)
	if err != nil {
		t.Fatal(err)
	}
	for _, g := range groups {
		rows, pages = rows+g.rows, append(pages, string(data[g.pages.from:g.pages.to]))
	}
	return rows, pages
}

// roundTrip cuts a file, and checks that its pieces have the same row groups. It returns the error of Cut.
func roundTrip(t *testing.T, data []byte, maxBytes int64) error {
	t.Helper()
	var rows int64
	var pages []string
	err := Cut(t.Context(), memoryFile(data), maxBytes, true, func(found *sheaf.Piece) error {
		found.File, found.Identity = "a.parquet", "stat:1:1"
		p, err := sheaf.ParsePiece(found.String())
		if err != nil || p != *found {
			t.Fatalf("got %+v, %v, want %+v", p, err, *found)
		}
		var out bytes.Buffer
		if err := Write(t.Context(), &out, memoryFile(data), &p); err != nil {
			t.Fatal(err)
		}
		if sum := sha256.Sum256(out.Bytes()); int64(out.Len()) != p.Size() || hex.EncodeToString(sum[:]) != p.SHA256 {
			t.Fatalf("got %d bytes with digest %x, want %+v", out.Len(), sum, p)
		}
		n, groups := contents(t, out.Bytes())
		if n != p.RowGroups.Rows || rows != p.RowGroups.FirstRow {
			t.Fatalf("got %d rows from row %d, want %+v", n, rows, p.RowGroups)
		}
		if len(groups) > 1 && p.Size() > maxBytes {
			t.Fatalf("got %d row groups in %d bytes, want at most %d bytes", len(groups), p.Size(), maxBytes)
		}
		rows, pages = rows+n, append(pages, groups...)
		return nil
	})
	if err != nil {
		return err
	}
	if wantRows, wantPages := contents(t, data); rows != wantRows || !slices.Equal(pages, wantPages) {
		t.Fatalf("got %d rows in %d row groups, want %d in %d with the same pages", rows, len(pages), wantRows, len(wantPages))
	}
	return nil
}

func TestPiecesHaveTheRowGroupsOfTheirFile(t *testing.T) {
	for name, want := range samples {
		data := readSample(t, name)
		if got, _ := contents(t, data); got != want {
			t.Errorf("%s: got %d rows, want %d", name, got, want)
		}
		for maxBytes := int64(1); maxBytes < int64(len(data))+200; maxBytes += 97 {
			if err := roundTrip(t, data, maxBytes); err != nil {
				t.Fatalf("%s in pieces of %d bytes: %v", name, maxBytes, err)
			}
		}
	}
}

func TestInvalidFiles(t *testing.T) {
	data := string(readSample(t, "pyarrow"))
	for _, c := range []struct{ data, want string }{
		{"", "not a Parquet file"},
		{"id,word\n1,a\n", "not a Parquet file"},
		{data[:len(data)-1], "truncated"},
		{data[:len(data)-4] + encryptedMagic, "encrypted"},
		{magic + data[len(data)-tailSize:], "longer than the file"},
		{magic + data[len(data)/2:], "corrupt"},
	} {
		if err := roundTrip(t, []byte(c.data), 1); sheaf.ClassOf(err) != sheaf.Invalid || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %q", err, c.want)
		}
	}
}

func FuzzCut(f *testing.F) {
	for name := range samples {
		f.Add(readSample(f, name))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		if err := roundTrip(t, data, 1); err != nil && sheaf.ClassOf(err) != sheaf.Invalid {
			t.Fatalf("got %v, want an Invalid error", err)
		}
	})
}
