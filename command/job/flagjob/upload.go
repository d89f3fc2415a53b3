package flagjob

import (
	"runtime"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/command/job/upload"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/ignored"
	"github.com/sheaf-run/agent/sheaf"
)

// ApplyUpload applies -upload to the inputs. Without it, it rejects paths that only Windows has.
func (b *Builder) ApplyUpload(job *sheaf.Job) error {
	paths := upload.LocalPrograms(job)
	for i := range job.Inputs {
		if in := &job.Inputs[i]; strings.HasPrefix(in.Source, "file://") && !in.Upload {
			in.Upload = b.Upload && in.Region == "" // the files of a region stay there
			if in.Upload && b.IsLasting && (job.Periodic != nil || job.Trigger != nil) {
				return exit.Usagef("job %q would read the same upload of input %q in every run, and never a newer file\n"+
					"let the nodes read the directory, without -upload and -on; "+
					"or write upload = true in the input, if it should stay as it is", job.Name, in.Name)
			}
			paths = append(paths, in.Source)
		}
	}
	onWindows := func(source string) bool {
		return runtime.GOOS == "windows" && (strings.Contains(upload.LocalPath(source), ":") || strings.Contains(source, "///UNC/"))
	}
	if i := slices.IndexFunc(paths, onWindows); i >= 0 && !b.Upload {
		return exit.Usagef(
			"%s is on this machine, but clients run on Linux\nadd -upload, or write a URL or a path that the clients can read",
			upload.LocalPath(paths[i]))
	}
	return nil
}

// hasLocalFiles reports whether a job has anything that -upload could send.
func hasLocalFiles(job *sheaf.Job) bool {
	hasUpload := slices.ContainsFunc(job.Inputs, func(in sheaf.Input) bool { return in.Upload })
	return hasUpload || len(upload.LocalPrograms(job)) > 0 || len(job.Task.Files) > 0
}

// WarnNoUpload warns if -upload has no effect on the jobs.
func (b *Builder) WarnNoUpload(c *cobra.Command, jobs ...*sheaf.Job) {
	if b.Local {
		ignored.OnTarget.With(b.TargetFlag).Warn(b.UI, c.Flags(), "upload")
	} else if !slices.ContainsFunc(jobs, hasLocalFiles) {
		ignored.NoLocalFiles.Warn(b.UI, c.Flags())
	}
}
