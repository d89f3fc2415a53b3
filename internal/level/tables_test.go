package level

import (
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestLevelOfTables: earlier versions ignore a dialect, and fail on columns that share a variable.
func TestLevelOfTables(t *testing.T) {
	for _, tc := range []struct {
		split sheaf.Split
		want  int
	}{
		{sheaf.Split{Records: sheaf.RecordsCSV}, Items},
		{sheaf.Split{Records: sheaf.RecordsCSV, Separator: ";"}, Recovery},
		{sheaf.Split{Records: sheaf.RecordsCSV, Quotes: sheaf.QuotesNone}, Recovery},
		{sheaf.Split{Rows: &sheaf.Rows{Columns: []string{"1", "n"}}}, Items},
		{sheaf.Split{Rows: &sheaf.Rows{Columns: []string{"N", "n"}}}, Recovery},
	} {
		if got, _ := ForJob(&sheaf.Job{Split: &tc.split}); got != tc.want {
			t.Errorf("%+v: got level %d, want %d", tc.split, got, tc.want)
		}
	}
}
