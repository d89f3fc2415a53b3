package state

import (
	"maps"
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// SliceReader returns the slices of a namespace's jobs. Where none are stored, it derives them from the runs: below level 18, and for
// jobs that are not standing ones. The state machine stores what it derives, so a change of its results needs a level.
type SliceReader struct {
	view      *view
	namespace string
	tables    map[string]*SliceTable
	runs      map[sheaf.RunID]*Slice
}

// SliceReader returns a reader that is valid until the state changes.
func (v *view) SliceReader(namespace string) *SliceReader {
	return &SliceReader{v, namespace, map[string]*SliceTable{}, map[sheaf.RunID]*Slice{}}
}

func (d *SliceReader) run(id sheaf.RunID) *Run {
	return first[*Run](d.view, tableRuns, byID, nameKey(id))
}

// Table returns the slices of a job.
func (d *SliceReader) Table(name string) *SliceTable {
	x := d.view.Standing(d.namespace, name)
	if x != nil && x.Slices != nil {
		return x.Slices
	}
	if d.tables[name] != nil {
		return d.tables[name]
	}
	d.tables[name] = &SliceTable{}
	for r := range d.view.RunsOfJob(d.namespace, name) {
		if r.Share != nil || r.Job.Trial {
			continue
		}
		reads := d.followedReads(r)
		d.add(name, d.derive(r, reads))
		for _, job := range slices.Sorted(maps.Keys(r.Covers)) {
			for _, covered := range r.Covers[job] {
				if reads[job] != "" && d.run(covered) != nil {
					reads[job] = covered
					d.add(name, d.derive(r, reads))
				}
			}
		}
	}
	if x != nil && x.Run != "" {
		d.addLatest(x)
	}
	return d.tables[name]
}

func (d *SliceReader) add(job string, single *Slice) {
	s := d.tables[job].Edit(single.Values, d.view.DateRule())
	s.Record(single.Last)
	d.tables[job] = d.tables[job].With(s)
}

// addLatest adds what a standing job itself has stored about its latest run.
func (d *SliceReader) addLatest(x *Standing) {
	r := d.run(x.Run)
	isDeleted := r == nil
	if isDeleted {
		r = &Run{ID: x.Run, Job: &sheaf.Job{Name: x.Name}, Created: x.Modified, Status: sheaf.RunSucceeded,
			Standing: &sheaf.StartedBy{Cause: sheaf.CauseChange}}
		if x.Deleted.NoResult {
			r.Status = sheaf.RunCancelled
		}
	}
	reads := d.followedReads(r)
	for job := range reads {
		if i := slices.IndexFunc(x.Read, func(id sheaf.RunID) bool { return d.isRunOf(id, job) }); i >= 0 {
			reads[job] = x.Read[i]
		} else if up := d.view.Standing(d.namespace, job); reads[job] == "" && up != nil && d.run(up.Run) == nil {
			reads[job] = up.Run
		}
	}
	s := d.derive(r, reads)
	s.Last.Data, s.Last.Unrepeatable = x.Data, s.Last.Unrepeatable || x.Deleted.Unrepeatable
	if hasLostValues := isDeleted && s.Key == "" && (len(x.Job().Parameters) > 0 || x.timeUse != 0); !hasLostValues {
		d.add(x.Name, s)
	}
}

func (d *SliceReader) isRunOf(id sheaf.RunID, job string) bool {
	if r := d.run(id); r != nil {
		return r.Job.Name == job
	}
	return id.IsGeneratedFor(job)
}

// followedReads returns the runs that r has read of the jobs that its job follows.
func (d *SliceReader) followedReads(r *Run) map[string]sheaf.RunID {
	reads := map[string]sheaf.RunID{}
	if x := d.view.Standing(d.namespace, r.Job.Name); x != nil {
		for _, in := range x.resultInputs {
			if read := d.run(r.ReadBy(in.Name)); in.Followed && (read == nil || read.Job.Name == in.Job) {
				reads[in.Job] = r.ReadBy(in.Name)
			}
		}
	}
	return reads
}

// Derive returns a slice that has only this run. The caller must not change it.
func (d *SliceReader) Derive(r *Run) *Slice {
	if d.runs[r.ID] == nil {
		d.runs[r.ID] = d.derive(r, d.followedReads(r))
	}
	return d.runs[r.ID]
}

func (d *SliceReader) derive(r *Run, reads map[string]sheaf.RunID) *Slice {
	x, run := d.view.Standing(d.namespace, r.Job.Name), describeRun(r)
	if x == nil || x.Run == "" { // the job was deleted, and its followers may have yet to read this run
		run.Recorded = r.Created
	}
	var values sheaf.Params // chosen by the first rule for dates at every level, so that a run stays in its slice
	for _, job := range slices.Sorted(maps.Keys(reads)) {
		above, result := d.findResult(job, reads[job])
		if run.Origin == nil {
			run.Origin = Lineage{}
		}
		for name, ref := range result.Lineage(job) {
			if other, ok := run.Origin[name]; !ok || ref.Created < other.Created {
				run.Origin[name] = ref
			}
		}
		if x.IsLedBy(job) && (len(values) == 0 || sheaf.FirstDateRule.Date(above) > sheaf.FirstDateRule.Date(values)) {
			values = above
		}
	}
	if len(values) == 0 || inheritsOther(r.Job, values) {
		values = d.ownValues(x, r, run.Work)
	}
	s := NewSlice(values, d.view.DateRule())
	s.Record(run)
	return s
}

// findResult returns the values and the record of a run that was read.
func (d *SliceReader) findResult(job string, id sheaf.RunID) (sheaf.Params, SliceRun) {
	for _, s := range slices.Backward(d.Table(job).All) {
		if s.Good.Run == id && id != "" {
			return s.Values, s.Good
		}
	}
	if r := d.run(id); r != nil {
		return d.Derive(r).Values, d.Derive(r).Last
	}
	return nil, SliceRun{RunRef: RunRef{Run: id}}
}

// ownValues returns the values of a run that gets none from the jobs above. x may be nil.
func (d *SliceReader) ownValues(x *Standing, r *Run, work string) (values sheaf.Params) {
	if own := r.Job.Params(); own != nil {
		values = *own
	}
	if x == nil || work == "" || x.timeUse == 0 || x.timeUse == timeInTasks && sheaf.FirstDateRule.Date(values) != "" {
		return values
	}
	if latest := d.Table(x.Name).Latest; latest != nil && latest.Last.Work == work {
		return latest.Values
	}
	timed := sheaf.Params{sheaf.TimeValue(x.Name): sheaf.FormatScheduled(*r.Job.ScheduledAt)}
	maps.Copy(timed, values)
	return timed
}

// describeRun returns the part of a record that follows from the run alone.
func describeRun(r *Run) SliceRun {
	run := SliceRun{RunRef: RunRef{Run: r.ID, Created: r.Created, Began: r.Created}, Unrepeatable: !r.IsRepeatable()}
	if r.Status.Terminal() {
		run.Status = r.Status
	}
	if start := r.StartedBy(); start != nil {
		run.Version, run.ByRequest = start.Version, start.Cause == sheaf.CauseRequest
		if start.Replaces != "" { // a repetition keeps its place
			run.Began = 0
		}
	} else {
		run.Recorded = r.Created
	}
	if at := r.Job.ScheduledAt; at != nil {
		run.ScheduledMs, run.Work = at.UnixMilli(), ShortDigest(JobWork(r.Job))
	}
	if r.Job.Publish != nil {
		run.Address = ShortDigest(r.Job.Publish.To)
	}
	return run
}

// inheritsOther reports whether a run has taken other values from its inputs than these.
func inheritsOther(job *sheaf.Job, values sheaf.Params) bool {
	return slices.ContainsFunc(job.Parameters, func(p sheaf.JobParameter) bool {
		value, ok := values[p.Name]
		return ok && p.From != "" && p.Value != nil && *p.Value != value
	})
}
