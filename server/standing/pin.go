package standing

import (
	"slices"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// pin returns a job whose inputs name the runs in reads in place of their jobs, and whose parameters have the values of those runs.
func pin(snap *state.Snapshot, job *sheaf.Job, reads []*state.Run) (*sheaf.Job, error) {
	pinned := *job
	pinned.Inputs = slices.Clone(job.Inputs)
	for i, in := range job.Inputs {
		name, output, ok := sheaf.CutResult(in.Source)
		if k := slices.IndexFunc(reads, func(r *state.Run) bool { return r.Job.Name == name }); ok && k >= 0 {
			pinned.Inputs[i].Source = sheaf.ResultURL(string(reads[k].ID), output)
		}
	}
	return snap.Inherit(&pinned)
}

// PinNewest pins the job of a start by request or on schedule to the newest results that agree.
func (p *Poller) PinNewest(x *state.Standing, job *sheaf.Job, byRequest bool) (_ *sheaf.Job, err error) {
	snap := p.Snapshot()
	var reads []*state.Run
	if len(job.Follows()) > 0 {
		if reads, err = p.chainEnv(snap, jobKey{x.Namespace, x.Name}).Newest(x, job, byRequest); err != nil {
			return nil, err
		}
	}
	return pin(snap, job, reads)
}

// StaysBlocked reports whether a job that is blocked by other jobs remains so after a start on the results that it can read.
func (p *Poller) StaysBlocked(x *state.Standing) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	j := p.jobs[jobKey{x.Namespace, x.Name}]
	return x.Unreadable && j != nil && j.IsBlocked() && p.Snapshot().Level() >= level.Chains
}
