package runner

import (
	"slices"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/data/rows"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// applyLimit makes the jobs a trial on their first samples. If none has samples, it cuts those that read no other job.
func (r *Runner) applyLimit(jobs []*sheaf.Job) error {
	switch {
	case r.Limit == 0:
		return nil
	case r.Limit < 0 || r.Limit > sheaf.MaxPartitions:
		return exit.Usagef("-limit %d: must be 1 to 10,000,000", r.Limit)
	case r.Bucket != nil:
		return exit.Usagef("-limit cannot write to a bucket, where it would replace the whole result\nname a directory with -o")
	case r.Rerun:
		return exit.Usagef("-limit and -rerun cannot be combined: the next full run would mix new outputs with old ones\nleave one out")
	}
	var withSamples, withoutJobs []*sheaf.Job
	for _, job := range jobs {
		if job.Stands() || job.Publish != nil {
			return exit.Usagef("job %q is a standing job or publishes, so others would take the result of -limit for the whole\n"+
				"try the jobs before it with -only, or leave that setting out for the trial", job.Name)
		}
		job.Trial = true
		if job.Split == nil || job.IsDownstream() {
			continue
		}
		isFollowed := slices.ContainsFunc(jobs, func(j *sheaf.Job) bool { return j != job && jobspec.FirstStage(j, jobs) == job })
		if job.Split.Rows != nil || job.Split.Sheet != nil || isFollowed {
			withSamples = append(withSamples, job)
		} else if len(jobspec.Dependencies(&sheaf.Job{Inputs: job.Inputs})) == 0 {
			withoutJobs = append(withoutJobs, job)
		}
	}
	if withSamples == nil {
		withSamples = withoutJobs
	}
	if withSamples == nil {
		return exit.Usagef("-limit finds nothing to cut: no job splits rows, or files of its own\nleave it out")
	}
	for _, job := range withSamples {
		if err := r.limit(job, jobs); err != nil {
			return err
		}
	}
	return nil
}

// limit cuts a first job after its first samples. It says how many rows those are, if stages tie rows together.
func (r *Runner) limit(job *sheaf.Job, jobs []*sheaf.Job) error {
	s, ties := job.Split, jobspec.Ties(job, jobs)
	if !s.HasRows() { // a tie of items joins each with itself
		if slices.ContainsFunc(ties, func(t sheaf.Tie) bool { return t.Own == nil }) {
			r.UI.Warnf("-limit takes all files of job %q, because a later stage reads them together", job.Name)
		} else {
			s.Limit = r.Limit
		}
		return nil
	}
	if s.Limit, s.Ties = r.Limit, ties; s.Sheet != nil || ties == nil && s.GroupBy == "" {
		return nil
	}
	taken, err := rows.TrialKeys(s)
	if err == nil && s.Rows != nil {
		r.UI.Notef("-limit %d takes %d of the %s of job %q, with those that belong together", r.Limit, len(taken),
			phrase.Count(s.Rows.Len(), "row"), job.Name)
	}
	return err
}

// shareParallelism applies -j to a job. All stages of its samples count together.
func (r *Runner) shareParallelism(job *sheaf.Job, jobs []*sheaf.Job) {
	isFollowed := slices.ContainsFunc(jobs, func(j *sheaf.Job) bool { return slices.Contains(jobspec.Upstream(j, jobs), job) })
	job.Parallelism = &sheaf.Parallelism{Constant: r.Jobs, Shared: isFollowed || job.IsDownstream()}
}
