package state

import (
	"bytes"
	"iter"
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// ResultInput is an input of a standing job that reads the result of another job.
type ResultInput struct {
	Name     string
	Job      string // or the ID of a run
	Output   string
	Followed bool // an input with results of that job is in on_change
}

// ResultInputs returns the job's inputs that read results. The caller must not change them.
func (x *Standing) ResultInputs() []ResultInput { return x.resultInputs }

// Follows reports whether new results of a job start x.
func (x *Standing) Follows(name string) bool {
	return slices.ContainsFunc(x.resultInputs, func(in ResultInput) bool { return in.Followed && in.Job == name })
}

// decodeResultInputs completes a row before it is stored.
func (x *Standing) decodeResultInputs() {
	if x.resultInputs != nil || !bytes.Contains(x.JobJSON, []byte(`"inputs"`)) { // saves decoding the job
		return
	}
	job := x.Job()
	followed := job.Follows()
	for _, in := range job.Inputs {
		if name, output, ok := sheaf.CutResult(in.Source); ok {
			x.resultInputs = append(x.resultInputs, ResultInput{in.Name, name, output, slices.Contains(followed, name)})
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

// HasUnread reports whether a result waits that a run of x could read now.
func (s *Snapshot) HasUnread(x *Standing) bool {
	return slices.ContainsFunc(x.Unread, func(id sheaf.RunID) bool {
		r := s.Run(id)
		return r != nil && r.CompleteAt(s.Level())
	})
}
