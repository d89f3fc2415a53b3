package records

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

func textSource(name, text string) Source {
	return Source{Name: name, Size: int64(len(text)), ReaderAt: strings.NewReader(text),
		Range: func(from, to int64) io.ReadCloser { return io.NopCloser(strings.NewReader(text[from:to])) }}
}

// TestDetectHeader: only the first line was repeated, so a program took a record of each later piece for the names of the columns.
func TestDetectHeader(t *testing.T) {
	const csv, lines = sheaf.RecordsCSV, sheaf.RecordsLines
	contigs := strings.Repeat("##contig=<ID=chr1>\n", 9999)
	for name, tc := range map[string]struct {
		file, kind, text string
		want             int
		doubtful         string
	}{
		"plain":                {"t.csv", csv, "id,name\n1,x\n", 1, ""},
		"no numbers":           {"t.csv", csv, "name,city\nx,y\n", 1, "name,city"},
		"Excel":                {"t.csv", csv, "\ufeffsep=;\r\nid;name\r\n1;x\r\n", 2, ""},
		"comments":             {"t.csv", csv, "# by x, version 2\n\n#key,value\nid,name\n1,x\n", 4, ""},
		"comments with CR":     {"t.csv", csv, "# by x\rid,name\r1,x\r", 2, ""},
		"prose above text":     {"t.csv", csv, "# by x, y\nname,city\nx,y\n", 2, "name,city"},
		"marked names":         {"t.tsv", csv, "## v2\n#chrom\tstart\nchr1\t5\nchr2\t6\n", 2, ""},
		"an empty row":         {"t.csv", csv, "# by x,,\r\n,,\r\nid,a,b\r\nx,1,2\r\n", 3, ""},
		"marked names of text": {"t.csv", csv, "# id, v\ns1,t1\ns2,t2\n", 1, "# id, v"},
		"NumPy":                {"t.csv", csv, "# x,y\n1,2\n3,4\n", 1, ""},
		"a column called #":    {"t.csv", csv, "#,name\n1,x\n2,y\n", 1, ""},
		"values begin with #":  {"t.csv", csv, "#tag,kind\n#go,x\nrust,y\n", 1, "#tag,kind"},
		"all begin with #":     {"t.csv", csv, "#tag,n\n#go,1\n", 1, ""},
		"VCF":                  {"a.vcf", lines, "##fileformat=VCFv4.2\n" + contigs + "#CHROM\tPOS\nchr1\t1\n", 10001, ""},
		"VCF on stdin":         {"stdin", lines, "##fileformat=VCFv4.2\n#CHROM\tPOS\nchr1\t1\n", 2, ""},
		"SAM on stdin":         {"stdin", lines, "@HD\tVN:1.6\n@SQ\tSN:a\nr1\t0\n", 2, ""},
		"comments in a script": {"a.txt", lines, "# x\necho\n", 0, ""},
	} {
		got, err := DetectHeader(t.Context(), textSource(tc.file, tc.text), tc.kind)
		if err != nil || got.Lines != tc.want || got.DoubtfulNames != tc.doubtful {
			t.Errorf("%s: got %+v, %v, want %d lines and the doubt %q", name, got, err, tc.want, tc.doubtful)
		}
	}
}

// TestCompressedJSONIsChecked: indented JSON was rejected, but cut within its objects if it was compressed in blocks.
func TestCompressedJSONIsChecked(t *testing.T) {
	for object, valid := range map[string]bool{"{\n  \"a\": 1\n}\n": false, "{\"a\": 1}\n": true} {
		var compressed bytes.Buffer
		for block := range slices.Chunk([]byte(strings.Repeat(object, 999)), 1000) {
			w := gzip.NewWriter(&compressed)
			_, err := w.Write(block)
			if err := errors.Join(err, w.Close()); err != nil {
				t.Fatal(err)
			}
		}
		pieces, _, err := Find(t.Context(), textSource("t.jsonl.gz", compressed.String()), Rule{Kind: sheaf.RecordsJSONL, MaxBytes: 2000})
		if (err == nil) != valid || valid && pieces.Count < 2 {
			t.Errorf("%q: got %d pieces, %v, want valid: %t", object, pieces.Count, err, valid)
		}
	}
}

// TestSeparatorLineMarksATable: a table on stdin that began with sep=; was cut as plain lines, so its pieces had no header.
func TestSeparatorLineMarksATable(t *testing.T) {
	got, err := DetectKind(t.Context(), textSource("stdin", "sep=;\nid;name\n1;x\n"))
	if err != nil || got != sheaf.RecordsCSV {
		t.Errorf("got %q, %v, want %q", got, err, sheaf.RecordsCSV)
	}
}
