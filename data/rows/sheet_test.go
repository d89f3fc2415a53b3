package rows

import (
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestNumberIsNoHeader: ${row.1} must not take the row "1" for the header, and drop the rows above it.
func TestNumberIsNoHeader(t *testing.T) {
	table, err := ReadSheet(t.Context(), "ids.csv", strings.NewReader("3\n2\n1\n5\n"), &sheaf.Job{Split: &sheaf.Split{}}, []string{"1"})
	if err != nil || !slices.Equal(table.Rows.Columns, []string{"3"}) {
		t.Errorf("got %v and %v, want the first line as the header", table, err)
	}
}

func TestTitleAboveMisspeltColumn(t *testing.T) {
	_, err := ReadSheet(t.Context(), "s.csv", strings.NewReader("Title\nsample,typ\na,b\n"), &sheaf.Job{Split: &sheaf.Split{}},
		[]string{"sample", "type"})
	if e, ok := err.(*sheaf.Error); !ok || !strings.Contains(e.Hint, `["sample" "type"]`) { //nolint:errorlint // it is not wrapped
		t.Errorf("got %v, want a hint with the columns that a header needs", err)
	}
}
