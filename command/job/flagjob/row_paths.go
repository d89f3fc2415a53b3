package flagjob

import (
	"os"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// maxCheckedRows is the number of rows that are checked for paths.
const maxCheckedRows = 20

// findRelativePath returns a value in the first rows of a job that names a file in the current directory, where tasks do not run.
func findRelativePath(j *sheaf.Job) string {
	if j.Split == nil || j.Split.Rows == nil || j.Task.Config["work_dir"] != nil {
		return ""
	}
	checked := 0
	for row := range j.Split.Rows.All() {
		for _, value := range row {
			path := filepath.Clean(value)
			isSent := slices.ContainsFunc(j.Task.Files, func(f sheaf.JobFile) bool { return sheaf.PathWithin("/"+f.Path, "/"+path) })
			if path == "." || filepath.IsAbs(path) || isSent {
				continue
			}
			if _, err := os.Stat(path); err == nil {
				return value
			}
		}
		checked++
		if checked == maxCheckedRows {
			break
		}
	}
	return ""
}
