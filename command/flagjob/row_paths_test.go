package flagjob

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

func TestRelativePathsInRows(t *testing.T) {
	for value, want := range map[string]string{"row_paths.go": "row_paths.go", "./rows.go": "", "/": "", ".": "", "": "", "missing": ""} {
		job := &sheaf.Job{Split: &sheaf.Split{Rows: &sheaf.Rows{Columns: []string{"1", "2"}, Values: [][]string{{"7", value}}}}}
		job.Task.Files = []sheaf.JobFile{{Path: "rows.go"}}
		if got := findRelativePath(job); got != want {
			t.Errorf("%q: got %q, want %q", value, got, want)
		}
	}
}

func TestNumberThatNamesAnotherColumn(t *testing.T) {
	for columns, want := range map[string]bool{"0.1,1": true, "1,2": false, "a,b": false} {
		p := newPlaceholders(&sheaf.Split{Rows: &sheaf.Rows{Columns: strings.Split(columns, ",")}})
		if got := strings.Join(p.warnings([]string{"lr={1}"}), "\n"); strings.Contains(got, `{1} is the column named "1"`) != want {
			t.Errorf("%s: got %q, want a warning: %v", columns, got, want)
		}
	}
}
