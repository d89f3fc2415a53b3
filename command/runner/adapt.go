package runner

import (
	"maps"
	"path/filepath"
	"sync"

	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/internal/hostpath"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// adapt applies the flags, the style and the traits of the target to the jobs.
func (r *Runner) adapt(jobs []*sheaf.Job) error {
	if err := r.applyLimit(jobs); err != nil {
		return err
	}
	namespace := r.selectNamespace(jobs[0])
	for _, job := range jobs {
		job.Namespace = namespace
		job.Failure.KeepOutput = job.Failure.KeepOutput || r.KeepFailed
		r.Builder.ApplyImage(job)
		if r.follows(jobs) && !job.Reuse && r.Builder.MayMissFiles(job) {
			setMeta(job, deps.FindMissesMeta, "true")
		}
		if !r.ownsRuns() || !deps.FindsMisses(job) {
			r.Builder.WarnRowPaths(job)
		}
		if r.Jobs > 0 && !r.hasShell() { // the shell limits all jobs together
			r.shareParallelism(job, jobs)
		}
		if err := r.markUploads(job); err != nil {
			return err
		}
		if err := r.checkJournals(job); err != nil {
			return err
		}
	}
	r.addVariables(jobs)
	return nil
}

// selectNamespace returns the namespace of all runs, given the first job. It makes further requests go there.
func (r *Runner) selectNamespace(first *sheaf.Job) string {
	switch {
	case r.On.Standing:
		if first.Namespace != sheaf.DefaultNamespace {
			r.Conn.Flags.Namespace = first.Namespace
		}
		return r.Conn.Namespace()
	case r.On.Local && !r.hasShell(): // its stored runs are in that one
		return first.Namespace
	}
	return sheaf.DefaultNamespace
}

func setMeta(job *sheaf.Job, key, value string) {
	meta := map[string]string{}
	maps.Copy(meta, job.Meta)
	meta[key] = value
	job.Meta = meta
}

// newShell returns what makes tasks behave like commands of the caller's shell, or nil. all are the jobs of the file.
func (r *Runner) newShell(all []*sheaf.Job) (*localagent.Shell, error) {
	if !r.hasShell() {
		return nil, nil
	}
	origin, err := statedir.Locate()
	if err != nil {
		return nil, err
	}
	shell := localagent.PipelineShell(r.Jobs)
	shell.OriginalPath, shell.FormerDirs, shell.Environments = origin.Translate, origin.Former, r.Builder.Environments()
	// A pipeline prints its logs at the end, which never comes if a task waits for a background process for ever.
	var once sync.Once
	shell.OnBackground = func(note string) {
		once.Do(func() {
			r.UI.Notef("%sif that never ends, stop it in the script, or set await_background = false in the task", note)
		})
	}
	for _, job := range all {
		dir, err := hostpath.Abs(filepath.Join(r.Dir, job.Name))
		if err == nil && r.Dir != "" && hasResults(job) {
			shell.Unfollowed = append(shell.Unfollowed, dir)
		}
	}
	return shell, nil
}

func hasResults(job *sheaf.Job) bool { return len(job.Results()) > 0 }
