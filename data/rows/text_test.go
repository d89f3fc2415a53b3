package rows

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"

	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// The table "a\tb\n1,5\t2\n", compressed.
const (
	xzTable = "\xfd\x37\x7a\x58\x5a\x00\x00\x04\xe6\xd6\xb4\x46\x02\x00\x21\x01\x0c\x00\x00\x00\x8f\x98\x41\x9c\x01\x00\x09\x61" +
		"\x09\x62\x0a\x31\x2c\x35\x09\x32\x0a\x00\x00\x00\xd8\x70\x9b\xd1\x7c\x9c\xd3\x54\x00\x01\x22\x0a\x15\x1a\xe1\x67" +
		"\x1f\xb6\xf3\x7d\x01\x00\x00\x00\x00\x04\x59\x5a"
	bzip2Table = "\x42\x5a\x68\x39\x31\x41\x59\x26\x53\x59\x61\x2f\x9f\x7f\x00\x00\x04\x59\x00\x00\x30\x00\x04\x32\x00\x30\x00\x20" +
		"\x00\x31\x0c\x08\x20\xd1\x9a\x8e\x01\x20\x97\x8b\xb9\x22\x9c\x28\x48\x30\x97\xcf\xbf\x80"
)

// TestCompressedTables: the first bytes select the compression, and the name without its suffix the kind of table.
func TestCompressedTables(t *testing.T) {
	columns, values := []string{"a", "b"}, [][]string{{"1,5", "2"}}
	for file, content := range map[string]string{"t.tsv.xz": xzTable, "t.tsv.bz2": bzip2Table, "xz.tsv": xzTable, "bz2.tsv": bzip2Table} {
		table, err := Read(t.Context(), file, strings.NewReader(content), Options{})
		if err != nil {
			t.Errorf("%s: got %v, want a table", file, err)
			continue
		}
		if got := slices.Collect(table.Rows.All()); !slices.Equal(table.Rows.Columns, columns) || !reflect.DeepEqual(got, values) {
			t.Errorf("%s: got %q %q, want %q %q", file, table.Rows.Columns, got, columns, values)
		}
		if _, err := Read(t.Context(), file, strings.NewReader(content[:len(content)-4]), Options{}); err == nil {
			t.Errorf("%s without its end: got a table, want an error", file)
		}
	}
}

// TestWideTextIsRejected: of the wide encodings, only UTF-16 with a byte order mark is read. The hint names the remedy.
func TestWideTextIsRejected(t *testing.T) {
	for name, e := range map[string]encoding.Encoding{
		"UTF-16LE":          unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM),
		"UTF-16BE":          unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM),
		"UTF-32LE":          utf32.UTF32(utf32.LittleEndian, utf32.IgnoreBOM),
		"UTF-32BE":          utf32.UTF32(utf32.BigEndian, utf32.IgnoreBOM),
		"UTF-32LE with BOM": utf32.UTF32(utf32.LittleEndian, utf32.UseBOM),
		"UTF-32BE with BOM": utf32.UTF32(utf32.BigEndian, utf32.UseBOM),
	} {
		for file, text := range map[string]string{"t.csv": "a,b\n1,2\n", "t.txt": "x\ny\n", "t.jsonl": `{"a":1}` + "\n"} {
			saved, err := e.NewEncoder().String(text)
			if err != nil {
				t.Fatal(err)
			}
			_, err = Read(t.Context(), file, strings.NewReader(saved), Options{})
			if sheaf.ClassOf(err) != sheaf.Invalid || !strings.Contains(phrase.WithHint(err), "UTF-8") {
				t.Errorf("%s in %s: got %s, want Invalid, and UTF-8 as the remedy", file, name, phrase.WithHint(err))
			}
		}
	}
}
