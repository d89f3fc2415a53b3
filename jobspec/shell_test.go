package jobspec

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestSeveralValuesHint: a partition of rows sees all files of an input, so INPUT/* would give it those of other groups.
func TestSeveralValuesHint(t *testing.T) {
	for want, s := range map[string]*sheaf.Split{
		"write INPUT/*":                       {Glob: "*", GroupBy: "(.)"},
		`awk -F'\t' -v k=${partition.row.s} `: {Rows: &sheaf.Rows{File: "s.tsv"}, GroupBy: "s"},
		`args = ["${row.f}"]`:                 {Rows: &sheaf.Rows{}, BatchSize: 2},
	} {
		if got := severalValuesHint(s, "row.f"); !strings.Contains(got, want) || s.Rows != nil && strings.Contains(got, "INPUT") {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
