package standing

import (
	"cmp"
	"slices"
	"time"

	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/standing/chain"
	"github.com/sheaf-run/agent/server/standing/periodic"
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

// Start is a start by request or on schedule.
type Start struct {
	Time      time.Time
	ByRequest bool
	Params    map[string]string
	Slice     sheaf.Params // if set, it repeats the slice with these values, and has no Params
}

// Prepare returns the job of a start's run, and the record for its command.
func (p *Poller) Prepare(x *state.Standing, start Start) (*sheaf.Job, *fsm.SliceRecord, error) {
	env := p.Env(p.Snapshot(), x.Namespace)
	job, err := x.Job().SetParameters(start.Params)
	var s chain.Start
	switch {
	case err != nil:
	case len(start.Slice) > 0:
		s, err = env.Repeat(x, start.Slice)
	case len(job.Follows()) > 0:
		s, err = env.Newest(x, job, ownValues(job, start), start.ByRequest)
	case len(x.ResultInputs()) > 0:
		s, _ = env.Newest(x, job, nil, true) // or else its inputs are resolved as for any other run
	}
	if err != nil {
		return nil, nil, err
	}
	job, err = p.jobForStart(env, x, job, s, start.Time)
	return job, fsm.NewSliceRecord(s.Values, s.Origin), err
}

// ownValues returns the values by which a follower's start makes a slice of its own: those that differ from a constant default. The time
// counts only for a job that takes no value from its inputs.
func ownValues(job *sheaf.Job, start Start) sheaf.Params {
	own, filled := sheaf.Params{}, job
	inherits := slices.ContainsFunc(job.Parameters, func(p sheaf.JobParameter) bool { return p.From != "" })
	if !inherits && !start.ByRequest {
		filled, _ = periodic.Fill(job, start.Time, "") // no parameter has the region; the start reports the error
	}
	for _, p := range cmp.Or(filled, job).Parameters {
		if p.From == "" && p.Value != nil && (p.Default == nil || *p.Default != *p.Value) {
			own[p.Name] = *p.Value
		}
	}
	return own
}

// jobForStart returns the job of a run.
func (p *Poller) jobForStart(env chain.Env, x *state.Standing, spec *sheaf.Job, s chain.Start, now time.Time) (*sheaf.Job, error) {
	job, err := spec.SetParameters(s.Params)
	if err == nil {
		job, err = pin(env.Snapshot, job, s.Reads)
	}
	if s.ScheduledMs != 0 {
		now = time.UnixMilli(s.ScheduledMs)
	}
	if err == nil {
		job, err = periodic.JobForRun(env.Snapshot.WithPoolImage(job), now, p.regionName())
	}
	if err == nil && job.Publish != nil && job.Publish.Latest && env.IsSuperseded(x, s.Values, job.Publish.To) {
		job.Publish = new(*job.Publish)
		job.Publish.Latest = false
	}
	return job, err
}

// regionName returns the value of ${job.region}.
func (p *Poller) regionName() string { return cmp.Or(p.home, p.Snapshot().Cluster().Region) }

// StaysBlocked reports whether a job that is blocked by other jobs remains so after a start on the results that it can read.
func (p *Poller) StaysBlocked(x *state.Standing) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	j := p.jobs[jobKey{x.Namespace, x.Name}]
	return x.Unreadable && j != nil && j.IsBlocked()
}
