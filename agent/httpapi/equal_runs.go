package httpapi

import (
	"bytes"
	"context"
	"encoding/json"

	"github.com/sheaf-run/agent/sheaf"
)

// unfinishedEqualRuns returns the runs whose work a new run of a job with reuse would repeat: they are neither paused nor behind other
// runs, and have not ended. job is not filled in yet, since its values may depend on the time of a run.
func (a *API) unfinishedEqualRuns(ctx context.Context, job *sheaf.Job) (ids []sheaf.RunID) {
	if !job.Reuse || checkPrivate(ctx, job) != nil {
		return nil
	}
	snap := a.Server.Snapshot()
	for r := range snap.RunsOfJob(job.Namespace, job.Name) {
		if r.Share != nil || r.Status.Terminal() || r.Paused() || len(r.WaitsFor) > 0 {
			continue
		}
		filled, err := a.fillNow(job)
		if r.Job.ScheduledAt != nil {
			filled, err = a.fill(job, *r.Job.ScheduledAt)
		}
		var submitted sheaf.Job
		if err == nil && json.Unmarshal(r.JobJSON, &submitted) == nil && bytes.Equal(planJSON(*filled), planJSON(submitted)) {
			ids = append(ids, r.ID)
		}
	}
	return ids
}

// planJSON encodes a job as the log would store it, without what its plan lacks: the values of its rows, and the IDs of the runs that a
// pipeline puts before it.
func planJSON(job sheaf.Job) []byte {
	job.After = nil
	if job.Split != nil && job.Split.Rows != nil {
		job.Split = new(*job.Split)
		job.Split.Rows = &sheaf.Rows{Columns: job.Split.Rows.Columns}
	}
	encoded, _ := json.Marshal(job) // it was decoded from JSON
	return encoded
}
