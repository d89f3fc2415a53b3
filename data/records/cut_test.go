package records

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestCut checks the pieces of files with one record each, their warnings, and how often the files are read.
func TestCut(t *testing.T) {
	late := strings.Repeat("x", 2*cutBuffer) + ",1\n"
	bar := strings.Repeat("1%\r", nearCut) + "\n"
	for name, tc := range map[string]struct {
		kind    string
		records []string
		reads   int
		warning string
	}{
		"RFC 4180":           {sheaf.RecordsCSV, []string{"a,b\r\n", "1,\"x\n\"\"y\"\r\n", "2,\"C:\\\"\r\n"}, 1, ""},
		"not Parquet":        {sheaf.RecordsCSV, []string{"PAR1,PAR2\n", "1,2\n"}, 1, ""},
		"a late backslash":   {sheaf.RecordsCSV, []string{"a,b\n", late, "1,\"5\\\" disk\nx\"\n", "2,y\n"}, 3, ""},
		"padding":            {sheaf.RecordsCSV, []string{"a,b\n", "1, \"x\ny\"\n", "2,z\n"}, 3, ""},
		"text after a quote": {sheaf.RecordsCSV, []string{"a,b\n", "1,\"5\" disk\"\n", "2,z\n"}, 3, "line 2"},
		"lines with CR":      {sheaf.RecordsLines, []string{"a\r", "b\r", "c"}, 3, ""},
		"a progress bar":     {sheaf.RecordsLines, []string{bar, "done\n"}, 3, ""},
	} {
		text, reads := strings.Join(tc.records, ""), 0
		pieces, warnings, err := Cut(t.Context(), File{Name: "t.csv", Size: int64(len(text)), Open: func() io.ReadCloser {
			reads++
			return io.NopCloser(strings.NewReader(text))
		}}, Rule{Kind: tc.kind, MaxBytes: 1})
		if got := contents(t, text, pieces.Buffered, false); err != nil || !slices.Equal(got, tc.records) || reads != tc.reads {
			t.Errorf("%s: got %.30q and %v after %d reads, want %.30q after %d", name, got, err, reads, tc.records, tc.reads)
		}
		if got := strings.Join(warnings, "\n"); !strings.Contains(got, tc.warning) || tc.warning == "" && got != "" {
			t.Errorf("%s: got the warning %q, want %q", name, got, tc.warning)
		}
	}
	if err := checkPrefix([]byte("PAR1\x15\x04")); err == nil || !strings.Contains(err.Error(), "Parquet") {
		t.Errorf("got %v, want it to name Parquet", err)
	}
}

// TestManyPieces: all pieces of a file were held in memory, gigabytes of them with a tiny MaxBytes.
func TestManyPieces(t *testing.T) {
	const count = maxBuffered + 10
	f := File{Name: "t", Size: 2 * count, Open: func() io.ReadCloser {
		return io.NopCloser(strings.NewReader(strings.Repeat("x\n", count)))
	}}
	rule := Rule{Kind: sheaf.RecordsLines, MaxBytes: 1, MaxPieces: count}
	pieces, _, err := Cut(t.Context(), f, rule)
	if err != nil || pieces.Count != count || len(pieces.Buffered) != maxBuffered {
		t.Fatalf("got %d pieces, %d in memory, %v, want %d, %d", pieces.Count, len(pieces.Buffered), err, count, maxBuffered)
	}
	var end int64
	err = pieces.Each(func(p *sheaf.Piece) error {
		if p.Offset == end {
			end += p.Length
		}
		return nil
	})
	if err != nil || end != f.Size {
		t.Errorf("got adjacent pieces up to byte %d, %v, want %d", end, err, f.Size)
	}
	rule.MaxPieces--
	if _, _, err := Cut(t.Context(), f, rule); sheaf.ClassOf(err) != sheaf.TooLarge {
		t.Errorf("above MaxPieces: got %v, want it too large", err)
	}
}
