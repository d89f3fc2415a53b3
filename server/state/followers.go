package state

import (
	"iter"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// ResultInput is an input of a standing job that reads the result of another job.
type ResultInput struct {
	Name     string
	Job      string // or the ID of a run
	Output   string
	Followed bool // an input with results of that job is in on_change
	Leads    bool // it is followed, and a parameter comes from it or from no such input
}

// ResultInputs returns the job's inputs that read results. The caller must not change them.
func (x *Standing) ResultInputs() []ResultInput { return x.resultInputs }

// Follows reports whether new results of a job start x.
func (x *Standing) Follows(name string) bool {
	return slices.ContainsFunc(x.resultInputs, func(in ResultInput) bool { return in.Followed && in.Job == name })
}

// IsLedBy reports whether x has a slice for each slice of a job.
func (x *Standing) IsLedBy(name string) bool {
	return slices.ContainsFunc(x.resultInputs, func(in ResultInput) bool { return in.Leads && in.Job == name })
}

// timeUse says where a job refers to its scheduled time, besides the defaults of its parameters; 0 if its work does not depend on that.
type timeUse uint8

const (
	timeInTasks timeUse = iota + 1
	timeInInputs
)

// decodeJob completes a row before it is stored.
func (x *Standing) decodeJob() {
	if x.isDecoded {
		return
	}
	x.isDecoded = true
	job := x.Job()
	followed, hasFrom := job.Follows(), false
	for _, in := range job.Inputs {
		if name, output, ok := sheaf.CutResult(in.Source); ok {
			isFollowed := slices.Contains(followed, name)
			x.resultInputs = append(x.resultInputs, ResultInput{Name: in.Name, Job: name, Output: output, Followed: isFollowed})
			hasFrom = hasFrom || isFollowed && job.InheritsFrom(in.Name)
		}
	}
	for i, in := range x.resultInputs {
		x.resultInputs[i].Leads = in.Followed && (!hasFrom || job.InheritsFrom(in.Name))
	}
	for _, ref := range job.StartReferences() {
		switch {
		case !strings.HasPrefix(ref.Name, "schedule."):
		case strings.HasPrefix(ref.Path, "inputs"), strings.HasPrefix(ref.Path, "split"):
			x.timeUse = timeInInputs
		case strings.HasPrefix(ref.Path, "task"), strings.HasPrefix(ref.Path, "reduce"):
			x.timeUse = max(x.timeUse, timeInTasks)
		}
	}
}

// byInput is the index of standing jobs by the jobs whose results they read.
const byInput = "input"

// inputIndex implements [byInput].
type inputIndex struct{ keyFunc[*Standing] }

// FromObject implements memdb.MultiIndexer.
func (inputIndex) FromObject(row any) (bool, [][]byte, error) {
	x := row.(*Standing)
	var keys [][]byte
	for _, in := range x.resultInputs {
		keys = append(keys, slices.Concat(jobKey(x.Namespace, in.Job), nameKey(x.Name)))
	}
	return len(keys) > 0, keys, nil
}

// IsInput reports whether a standing job has an input that names a job or run.
func (s *Snapshot) IsInput(namespace, name string) bool {
	return first[*Standing](s, tableStanding, byInput+"_prefix", jobKey(namespace, name)) != nil
}

// Followers returns the standing jobs that a new result of a job starts, by name.
func (v *view) Followers(namespace, name string) []*Standing {
	readers := list[*Standing](v, tableStanding, byInput, jobKey(namespace, name))
	return slices.DeleteFunc(readers, func(x *Standing) bool { return !x.Follows(name) })
}

// NewestRuns returns the runs of a job, the newest first.
func (v *view) NewestRuns(namespace, name string) iter.Seq[*Run] {
	return func(yield func(*Run) bool) {
		it, err := v.txn().GetReverse(tableRuns, byJob+"_prefix", jobKey(namespace, name))
		must(err)
		for row := it.Next(); row != nil; row = it.Next() {
			if !yield(row.(*Run)) {
				return
			}
		}
	}
}

// RunsAfter returns the runs of a job that were created after r, the newest first.
func (v *view) RunsAfter(r *Run) (later []*Run) {
	for other := range v.NewestRuns(r.Job.Namespace, r.Job.Name) {
		if other.Created <= r.Created {
			break
		}
		later = append(later, other)
	}
	return later
}
