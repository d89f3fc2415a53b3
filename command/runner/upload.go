package runner

import (
	"context"
	"os"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/job/upload"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/internal/dbfile"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// markUploads makes a job read the inputs of this machine from uploads, if they travel.
func (r *Runner) markUploads(job *sheaf.Job) error {
	if !r.ownsRuns() { // its user knows the nodes, and may mean their directories
		return r.Builder.ApplyUpload(job)
	}
	if !r.Uploads {
		return nil
	}
	if job.Publish != nil && strings.HasPrefix(job.Publish.To, "file:") {
		return exit.Usagef("job %q would publish to a directory of a node, not of this machine\n"+
			"publish to a bucket, or get the outputs with -o", job.Name)
	}
	for i, in := range job.Inputs {
		if in.Region != "" || !strings.HasPrefix(in.Source, "file:") { // the files of a region stay there
			continue
		}
		job.Inputs[i].Upload = true
	}
	return nil
}

// checkJournals rejects an input that is one file of this machine, if that is a database with a journal. The split checks directories.
func (r *Runner) checkJournals(job *sheaf.Job) error {
	var files []string
	for _, in := range job.Inputs {
		if strings.HasPrefix(in.Source, "file:") && in.Region == "" && (in.Upload || r.ownsRuns()) {
			files = append(files, userfile.RealPath(upload.LocalPath(in.Source)))
		}
	}
	for _, file := range files {
		for _, suffix := range sheaf.JournalSuffixes {
			if !slices.Contains(files, file+suffix) && dbfile.IsNeeded(dbfile.OpenLocal, file+suffix) {
				return dbfile.SeparatedError(file+suffix, "make their directory the source of the input")
			}
		}
	}
	return nil
}

// upload sends the files that the jobs need from this machine.
func (s *session) upload(ctx context.Context, keeper *upload.Keeper) error {
	for _, job := range s.pipeline.Jobs {
		if err := s.uploadJob(ctx, keeper, job); err != nil {
			return err
		}
	}
	return nil
}

func (s *session) uploadJob(ctx context.Context, keeper *upload.Keeper, job *sheaf.Job) error {
	if s.On.Local {
		return upload.ResolveLocal(ctx, s.conn.Client(), job)
	}
	// Without -upload, a module or an archive that this machine does not have is taken to be on the nodes.
	if s.Uploads && (s.Builder.Upload || !slices.ContainsFunc(upload.LocalPrograms(job), isMissing)) {
		if err := keeper.ResolvePrograms(ctx, job, upload.Printers(s.UI)); err != nil {
			return err
		}
	}
	return keeper.Resolve(ctx, job, upload.Printers(s.UI))
}

func isMissing(source string) bool {
	_, err := os.Stat(upload.LocalPath(source))
	return err != nil
}
