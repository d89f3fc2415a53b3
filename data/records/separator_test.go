package records

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestSeparatorLine: a header that is only the line "sep=;" gets a warning, and the remedy in it works.
func TestSeparatorLine(t *testing.T) {
	for _, header := range []string{"sep=;\r\nid;v\r\n", byteOrderMark + "sep=;\nid;v\n"} {
		text := header + strings.Repeat("1;10\r\n", 9)
		f := File{Name: "t.csv", Size: int64(len(text)), Open: func() io.ReadCloser { return io.NopCloser(strings.NewReader(text)) }}
		for _, rule := range []Rule{{Kind: sheaf.RecordsCSV, Header: 1, MaxBytes: 26},
			{Kind: sheaf.RecordsLines, Header: 1, MaxBytes: 26}} {
			_, warnings, err := Cut(t.Context(), f, rule)
			if err != nil || len(warnings) != 1 || !strings.Contains(warnings[0], "header = 2") {
				t.Errorf("%q as %s, header 1: got the warnings %q, %v, want one that names header = 2", header, rule.Kind, warnings, err)
			}
			if err := Near(strings.NewReader(text), f.Size, rule, nil); !errors.Is(err, ErrIrregular) {
				t.Errorf("%q, near the cuts: got %v, want %v", header, err, ErrIrregular)
			}
		}
		pieces, warnings, err := Cut(t.Context(), f, Rule{Kind: sheaf.RecordsCSV, Header: 2, MaxBytes: 26})
		if err != nil || len(warnings) != 0 || pieces.Count < 2 || pieces.Buffered[1].Header != int64(len(header)) {
			t.Errorf("%q, header 2: got %v, %q, %v, want pieces with both lines and no warning", header, pieces.Buffered, warnings, err)
		}
	}
}
