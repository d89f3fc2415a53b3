package flagjob

import (
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

func TestRelativePathsInRows(t *testing.T) {
	for value, want := range map[string]string{"row_paths.go": "row_paths.go", "./rows.go": "", "/": "", ".": "", "": "", "missing": ""} {
		job := &sheaf.Job{Split: &sheaf.Split{Rows: &sheaf.Rows{Columns: []string{"1", "2"}, Values: [][]string{{"7", value}}}}}
		job.Task.Files = []sheaf.JobFile{{Path: "rows.go"}}
		if got := findRelativePath(job, "."); got != want {
			t.Errorf("%q: got %q, want %q", value, got, want)
		}
	}
}
