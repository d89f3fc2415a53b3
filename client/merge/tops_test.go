package merge

import (
	"bytes"
	"compress/gzip"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/output/merge"
	"github.com/sheaf-run/agent/sheaf"
)

func gzipped(text string) string {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, _ = io.WriteString(w, text) // a buffer does not fail
	_ = w.Close()
	return b.String()
}

// mergeTable concatenates parts with one name, and returns the error of the merge.
func mergeTable(t *testing.T, name string, parts []string) error {
	t.Helper()
	partitions := func(yield func(merge.Partition, error) bool) {
		for i, text := range parts {
			f := sheaf.File{Output: "o", Path: name, Size: int64(len(text))}
			if output.HasRows(name) {
				f.Header = output.Header([]byte(text), f.Size, 1, name)
			}
			p := merge.Partition{Index: i, Files: []sheaf.File{f}, Tops: make([]merge.Top, 1)}
			var err error
			if needsTop(&f) {
				read := func(offset, length int64) ([]byte, error) { return []byte(text[offset : offset+length]), nil }
				p.Tops[0], err = readTop(t.Context(), f.Size, read)
			}
			if !yield(p, err) {
				return
			}
		}
	}
	outputs := []sheaf.Output{{Name: "o", Merge: sheaf.MergeConcat}}
	_, err := merge.Merge(t.Context(), outputs, partitions, io.Discard, merge.Options{Dir: t.TempDir(), Memory: 1}) // items spill
	return err
}

// TestRepeatedHeaderIsFound: compression, differing comments or swapped columns hid it, so it ended up among the rows.
func TestRepeatedHeaderIsFound(t *testing.T) {
	var rows strings.Builder
	for rows.Len() < 4*output.MaxHeader {
		fmt.Fprintln(&rows, rand.Text())
	}
	encoder, err := zstd.NewWriter(nil)
	if err != nil {
		t.Fatal(err)
	}
	largeBlock := string(encoder.EncodeAll([]byte("id\n"+rows.String()), nil))
	const uncompressed = "write the parts uncompressed, and set header = 1"
	for name, c := range map[string]struct {
		path  string
		parts []string
		hint  string // "" if the parts are joined
	}{
		"gzip":                 {"t.csv.gz", []string{"", gzipped("id\n1\n"), gzipped(""), gzipped("id\n2\n")}, uncompressed},
		"gzip without suffix":  {"t.csv", []string{gzipped("id\n1\n"), gzipped("id\n2\n")}, uncompressed},
		"a large block":        {"t.tsv.zst", []string{largeBlock, largeBlock}, uncompressed},
		"gzip without header":  {"t.csv.gz", []string{gzipped("1\n2\n"), gzipped("3\n4\n")}, ""},
		"gzip of the same row": {"t.csv.gz", []string{gzipped("0\n"), gzipped("0\n")}, ""},
		"gzip of no table":     {"t.txt.gz", []string{gzipped("id\n1\n"), gzipped("id\n2\n")}, ""},
		"corrupt gzip":         {"t.csv.gz", []string{"\x1f\x8b\x08\n?", "\x1f\x8b\x08\n?"}, ""},

		"differing comments": {"t.csv", []string{"# run 1\nid,n\na,1\n", "id,n\n", "# run 2\n#\nid,n\nb,2\n"},
			"comments, and set header = 1"},
		"comments like rows": {"t.csv", []string{"#S1\nname\nada\n", "#S2\nname\nbob\n", "#S3\n"}, "without comments"},
		"equal comments":     {"t.csv", []string{"# by a tool\r\nid,n\r\na,1\r\n", "# by a tool\r\nid,n\r\nb,2\r\n"}, "set header = 2"},
		"names behind #": {"t.tsv", []string{"#chrom\tstart\nchr1\t5\n", "#chrom\tstart\n", "#chrom\tstart\nchr2\t7\n"},
			"set header = 1"},
		"comments above values": {"t.csv", []string{"# by a tool\na,1\nb,2\n", "# by a tool\nc,3\nd,4\n"}, ""},
		"only comments":         {"t.csv", []string{"# none\n\n", "# none\n\n"}, ""},

		"swapped columns": {"t.csv", []string{"id,n\na,1\n", "\"n\",id\n2,b\n"}, "with one order of columns, and set header = 1"},
		"swapped numbers": {"t.csv", []string{"a,0,1\nb,2,3\n", "a,1,0\nb,4,5\n"}, ""},
		"swapped repeats": {"t.csv", []string{"yes,no,no\nno,no,no\n", "no,yes,no\nno,no,no\n"}, ""},
		"all of the three": {"t.csv.gz", []string{gzipped("# 1\na,b\n1,2\n"), gzipped("# 2\nb,a\n3,4\n")},
			"uncompressed and with one order"},
	} {
		err := mergeTable(t, c.path, c.parts)
		hint := ""
		if e, ok := errors.AsType[*sheaf.Error](err); ok {
			hint = e.Hint
		}
		if (err == nil) != (c.hint == "") || !strings.Contains(hint, c.hint) {
			t.Errorf("%s: got %v with the hint %q, want %q", name, err, hint, c.hint)
		}
	}
}
