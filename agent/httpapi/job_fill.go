package httpapi

import (
	"context"
	"time"

	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/server"
	"github.com/sheaf-run/agent/server/standing/periodic"
	"github.com/sheaf-run/agent/sheaf"
)

// fill returns the job of a run that starts at a time, with the values of its parameters and of the schedule.
func (a *API) fill(job *sheaf.Job, start time.Time) (*sheaf.Job, error) {
	job, err := a.Server.Snapshot().Inherit(job)
	if err != nil {
		return nil, err
	}
	inImage := a.Server.Snapshot().WithPoolImage(job)
	if inImage != job {
		if err := jobspec.Check(inImage, nil); err != nil {
			return nil, sheaf.Invalid.New("no node has the driver exec, and the job cannot run in the image of a pool instead").
				WithCause(err)
		}
	}
	job = inImage
	run, err := periodic.Fill(job, start, a.Server.RegionName())
	if err != nil || run == job {
		return run, err
	}
	return run, jobspec.Check(run, nil) // values may make a URL too long, for example
}

// fillNow is fill for a job that is only planned or previewed.
func (a *API) fillNow(job *sheaf.Job) (*sheaf.Job, error) {
	return a.fill(job, time.UnixMilli(a.Server.AccessMs()))
}

// submitFilled submits a job that is filled in now. If the run exists, it is compared with the job at the time of that run,
// so that a repeated request yields the same run.
func (a *API) submitFilled(ctx context.Context, id sheaf.RunID, job *sheaf.Job, opts server.SubmitOptions) (server.RunResult, error) {
	start := time.UnixMilli(a.Server.AccessMs())
	if snap := a.Server.Snapshot(); snap.Run(id) == nil {
		if err := snap.CheckNewestRuns(job); err != nil {
			return server.RunResult{}, err
		}
	}
	job = a.Server.Snapshot().PinInherited(job, id)
	for {
		fillTime := start
		if r := a.Server.Snapshot().Run(id); r != nil && r.Job.ScheduledAt != nil {
			fillTime = *r.Job.ScheduledAt
		}
		run, err := a.fill(job, fillTime)
		if err != nil {
			return server.RunResult{}, err
		}
		got, err := a.Server.SubmitWith(ctx, id, *run, opts)
		if sheaf.ClassOf(err) != sheaf.Conflict || !fillTime.Equal(start) || run.ScheduledAt == nil {
			return got, err
		}
		r := a.Server.Snapshot().Run(id)
		if r == nil || r.Job.ScheduledAt == nil || r.Job.ScheduledAt.Equal(*run.ScheduledAt) {
			return got, err
		} // the same request created the run in the meantime
	}
}

// applyDefaults sets what the servers decide at submission. id names the run, or is "": a repeated request must yield the job of its
// first, which may have been stored before there were such defaults.
func (a *API) applyDefaults(ctx context.Context, job *sheaf.Job, id sheaf.RunID) {
	if r := a.Server.Snapshot().Run(id); r != nil && !r.HasDefaults {
		job.Administrator = false
		for _, isStated := range job.StatedZeros() {
			*isStated = false
		}
		return
	}
	job.Administrator = a.ACL && aclFrom(ctx).IsManagement() && accessFrom(ctx).region == ""
	jobspec.SubmissionDefaults(job)
}
