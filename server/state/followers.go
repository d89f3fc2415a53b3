package state

import (
	"bytes"
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// byFollowed is the index of standing jobs by the jobs whose new results start them.
const byFollowed = "followed"

// followedIndex implements [byFollowed].
type followedIndex struct{ keyFunc[*Standing] }

// FromObject implements memdb.MultiIndexer.
func (followedIndex) FromObject(row any) (bool, [][]byte, error) {
	x := row.(*Standing)
	if !bytes.Contains(x.JobJSON, []byte(`"trigger"`)) { // saves decoding the job
		return false, nil, nil
	}
	var keys [][]byte
	for _, name := range x.Job().Follows() {
		keys = append(keys, slices.Concat(jobKey(x.Namespace, name), nameKey(x.Name)))
	}
	return len(keys) > 0, keys, nil
}

// Followers returns the standing jobs that a new result of a job starts, by name.
func (t *Txn) Followers(namespace, name string) []*Standing {
	return list[*Standing](t, tableStanding, byFollowed, jobKey(namespace, name))
}

// RunsAfter returns the runs of a job that were created after r, for reading, the newest first.
func (t *Txn) RunsAfter(r *Run) []*Run {
	it, err := t.mem.GetReverse(tableRuns, byJob+"_prefix", jobKey(r.Job.Namespace, r.Job.Name))
	must(err)
	var later []*Run
	for row := it.Next(); row != nil && row.(*Run).Created > r.Created; row = it.Next() {
		later = append(later, row.(*Run))
	}
	return later
}

// AwaitsReader reports whether the result of a run waits for a run of a standing job.
func (s *Snapshot) AwaitsReader(r *Run) bool {
	for x := range scan[*Standing](s, tableStanding, byFollowed, jobKey(r.Job.Namespace, r.Job.Name)) {
		if slices.Contains(x.Unread, r.ID) {
			return true
		}
	}
	return false
}

// PinNext returns the job for the next run that a change starts. Of each job that x follows, it reads the oldest unread
// result, or else the one that was handled last. pinned has the runs of these results. Other inputs still name the newest.
func (s *Snapshot) PinNext(x *Standing, job *sheaf.Job) (next *sheaf.Job, pinned []sheaf.RunID) {
	pins := *job
	pins.Inputs = slices.Clone(job.Inputs)
	for _, id := range slices.Concat(x.Unread, x.Read) {
		r := s.Run(id)
		if r == nil || !r.CompleteAt(s.Level()) {
			continue
		}
		for i, in := range pins.Inputs {
			if name, output, ok := sheaf.CutResult(job.Inputs[i].Source); ok && name == r.Job.Name && in.Source == job.Inputs[i].Source {
				pins.Inputs[i].Source = sheaf.ResultURL(string(id), output)
				if !slices.Contains(pinned, id) {
					pinned = append(pinned, id)
				}
			}
		}
	}
	return &pins, pinned
}

// HasUnread reports whether a result waits that a run of x could read now.
func (s *Snapshot) HasUnread(x *Standing) bool {
	return slices.ContainsFunc(x.Unread, func(id sheaf.RunID) bool {
		r := s.Run(id)
		return r != nil && r.CompleteAt(s.Level())
	})
}
