package standing

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/standing/periodic"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// A published result may be replaced days later, and nothing announces that. So the polls of a job with such an input read latest.json for
// its recent slices too.

// recentSlices is how many slices are checked: a week of days. A backfill checks any.
const recentSlices = 7

// corrections has the slices whose published inputs differ from those of their last run.
type corrections struct {
	runs    map[string]sheaf.RunID // those last runs, by the key of the slice
	checked time.Time
}

// keys returns the slices that have not run since.
func (c corrections) keys(x *state.Standing) (keys []string) {
	for key, run := range c.runs {
		if s := x.Slices.Find(key); s != nil && s.Last.Run == run {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// findCorrections updates the job's corrections, unless that was done for this interval: events cause many more polls.
func (q *poll) findCorrections(ctx context.Context) {
	if len(watchedLatest(q.spec)) == 0 {
		return
	}
	q.mu.Lock()
	isFresh := time.Since(q.j.corrections.checked) < time.Duration(q.spec.Trigger.Poll)/2
	q.mu.Unlock()
	if isFresh {
		return
	}
	found, left := corrections{map[string]sheaf.RunID{}, time.Now()}, recentSlices
	for _, s := range slices.Backward(q.x.Slices.All) {
		if !s.HasRun() {
			continue
		}
		if s.Last.HasEnded() && q.IsCorrected(ctx, q.x, s) {
			found.runs[s.Key] = s.Last.Run
		}
		if left--; left == 0 {
			break
		}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.j.corrections = found
}

// watchedLatest returns the names of the inputs with latest that start a job.
func watchedLatest(job *sheaf.Job) (names []string) {
	for _, in := range job.Inputs {
		if in.Latest && job.Trigger != nil && slices.Contains(job.Trigger.OnChange, in.Name) {
			names = append(names, in.Name)
		}
	}
	return names
}

// IsCorrected reports whether a published result that belongs to a slice has other files than its last run has read. It needs none of the
// slice's other inputs, which may be deleted. It is false if that is not known.
func (p *Poller) IsCorrected(ctx context.Context, x *state.Standing, s *state.Slice) bool {
	spec, values := x.Job(), sheaf.Params{}
	watched := watchedLatest(spec)
	if len(watched) == 0 || !s.HasValues() || !s.Last.IsSurveyed() {
		return false
	}
	for _, parameter := range spec.Parameters {
		if value, ok := s.Values[parameter.Name]; ok {
			values[parameter.Name] = value
		}
	}
	job, err := spec.SetParameters(values)
	if err == nil {
		job, err = periodic.JobForRun(job, time.UnixMilli(s.Last.ScheduledMs), p.regionName())
	}
	if err != nil {
		return false
	}
	settings := &sheaf.Trigger{}
	for _, in := range job.Inputs { // a source that all slices share is a lookup, which repeats only the newest
		isRecorded := slices.ContainsFunc(s.Last.Data, func(d state.InputDigest) bool { return d.Input == in.Name })
		if slices.Contains(watched, in.Name) && isFilled(spec, in) && isRecorded {
			settings.OnChange = append(settings.OnChange, in.Name)
		}
	}
	if len(settings.OnChange) == 0 {
		return false
	}
	result, err := p.surveyPinned(ctx, settings, job, nil, &polledJob{})
	return err == nil && len(state.ChangedInputs(s.Last.Data, result.digests)) > 0
}

// restart starts the slices of scheduled jobs whose deleted results a correction needs. Such a job has no polls that could do it.
func (q *poll) restart(ctx context.Context) {
	for _, remake := range q.plan.Restarts {
		up := q.Snapshot().Standing(q.x.Namespace, remake.Job)
		if up == nil || up.Slices.Find(remake.Key) == nil || !up.Slices.Find(remake.Key).Last.HasEnded() {
			continue
		}
		job, slice, err := q.Prepare(up, Start{Time: q.skew.Now(ctx), ByRequest: true, Slice: up.Slices.Find(remake.Key).Values})
		c := &fsm.StartStanding{Namespace: up.Namespace, Name: up.Name, Version: up.Version, Run: string(sheaf.NewRunID(up.Name)),
			Home: q.home, Slice: slice, Latest: string(up.Run), Submitter: up.Submitter}
		if err == nil {
			c.JobJson, err = json.Marshal(job)
		}
		if err == nil {
			c.Data = q.InputDigests(ctx, up, job)
			_, err = q.Propose(ctx, c)
		}
		if err != nil && ctx.Err() == nil { // the next poll tries again
			q.Logger.Warn("cannot make a deleted result again", "namespace", up.Namespace, "job", up.Name, "error", err)
		}
	}
}
