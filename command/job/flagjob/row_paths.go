package flagjob

import (
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/jobfiles"
)

// maxCheckedRows is the number of rows that are checked for paths.
const maxCheckedRows = 1000

// WarnRowPaths warns if the rows of a job name a file beside it that its tasks will not find. Such a file is not sent, because a cell could
// name .env.
func (b *Builder) WarnRowPaths(j *sheaf.Job) {
	if name := findRelativePath(j, b.Dir()); name != "" {
		b.UI.Warnf("the rows of job %q name the file %q, which its tasks will not find: they run in an empty directory\n"+
			"make the file's folder an input, and write that input's name before the file's", j.Name, name)
	}
}

// findRelativePath returns a value in the first rows of a job that names a file in dir, which does not travel with the job.
func findRelativePath(j *sheaf.Job, dir string) string {
	if j.Split == nil || j.Split.Rows == nil || j.HasSamples() || j.Task.Config[sheaf.WorkDirArgument] != nil || j.Task.Workspace != nil {
		return ""
	}
	known := jobfiles.LinkNames(j, &j.Task)
	checked := 0
	for row := range j.Split.Rows.All() {
		for _, value := range row {
			name := path.Clean(filepath.ToSlash(value))
			isSent := slices.ContainsFunc(j.Task.Files, func(f sheaf.JobFile) bool { return sheaf.PathWithin("/"+f.Path, "/"+name) })
			if name == "." || filepath.IsAbs(value) || isSent || jobfiles.Enclosing(known, name) != "" {
				continue
			}
			if info, err := os.Stat(filepath.Join(dir, name)); err == nil && (!info.IsDir() || name != path.Base(name)) {
				return value // a plain word may be the name of a folder by chance
			}
		}
		if checked++; checked == maxCheckedRows {
			break
		}
	}
	return ""
}
