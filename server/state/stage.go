package state

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/sheaf"
)

// Stage is the place of a downstream run in its pipeline. The zero value belongs to all other runs.
type Stage struct {
	Upstream []sheaf.RunID `json:"upstream,omitempty"` // one for each input of the job's from, in the order of the inputs
	First    sheaf.RunID   `json:"first,omitempty"`    // the run whose split has made the partitions of all stages
	Depth    int           `json:"depth,omitempty"`    // the number of stages before it

	// The other fields follow the upstream runs.
	AwaitsSplit bool   `json:"awaitsSplit,omitempty"` // one is not split yet, or not compared with earlier runs
	AwaitsEnd   bool   `json:"awaitsEnd,omitempty"`   // one has not ended, so its outputs may change
	Error       string `json:"error,omitempty"`       // one has failed, and so will this run
	Excused     int    `json:"excused,omitempty"`     // partitions that are skipped for failures which they tolerate
}

// IsDownstream reports whether the run has the partitions of other runs.
func (r *Run) IsDownstream() bool { return len(r.Stage.Upstream) > 0 }

// FailsWith reports whether the run fails if its partitions end with these counts.
func (r *Run) FailsWith(c sheaf.PartitionCounts) bool {
	return r.Stage.Error != "" || c.Failed+c.Cancelled-r.Stage.Excused > r.Job.Failure.Tolerate.Of(c.Total)
}

// Upstream reads the outputs of the runs before a stage. Like [Origins], it is fast for partitions in order, and for one goroutine.
type Upstream struct {
	Runs    []*Run
	origins []*Origins
}

// Upstream returns the reader of some runs, or nil if one of them has no partitions.
func (s *Snapshot) Upstream(ids []sheaf.RunID) *Upstream { return newUpstream(ids, s.Run, s.Origins) }

// Upstream is like [Snapshot.Upstream], with the changes of this entry so far.
func (t *Txn) Upstream(ids []sheaf.RunID) *Upstream {
	return newUpstream(ids, func(id sheaf.RunID) *Run {
		r := t.Run(id)
		if r == nil || r.Partitions == nil {
			return nil
		}
		now := *r.Run
		now.Partitions = r.Table().View()
		return &now
	}, t.Origins)
}

func newUpstream(ids []sheaf.RunID, run func(sheaf.RunID) *Run, origins func() *Origins) *Upstream {
	u := &Upstream{}
	for _, id := range ids {
		r := run(id)
		if r == nil || r.Partitions == nil {
			return nil
		}
		u.Runs, u.origins = append(u.Runs, r), append(u.origins, origins())
	}
	return u
}

// Origin returns the committed output of a partition in one of the runs.
func (u *Upstream) Origin(run, partition int) (Origin, bool) {
	return u.origins[run].Lookup(u.Runs[run], partition)
}

// Input returns a digest of the outputs that a downstream partition would read now, or 0 unless all are committed. u may be nil.
func (u *Upstream) Input(partition int) uint64 {
	if u == nil {
		return 0
	}
	contents := make([]byte, 0, 64)
	for run := range u.Runs {
		m, ok := u.Origin(run, partition)
		switch {
		case !ok:
			return 0
		case m.Row.Content != 0:
			contents = binary.BigEndian.AppendUint64(contents, m.Row.Content)
		default: // this digest also differs if only the times do
			contents = append(contents, m.Row.Output[:]...)
		}
	}
	return max(1, xxh3.Hash(contents))
}

// Candidate returns the output of an earlier run that [Reuse.Ranges] has for a partition. A downstream partition reuses
// it only if it has read the same input.
func (o *Origins) Candidate(r *Run, i int) (Origin, bool) {
	t, producer := o.findRange(r, i)
	if producer == nil || producer.Partitions == nil {
		return Origin{}, false
	}
	m := Origin{Run: producer, Partition: int(t.ProducerFirst) + i - int(t.First)}
	m.Row = producer.Partitions.Row(m.Partition)
	return m, m.Row.State == sheaf.PartitionSucceeded
}

// PinnedUpstream returns what [Stage.Upstream] would be for a valid downstream job that is submitted now.
func (s *Snapshot) PinnedUpstream(job *sheaf.Job) (upstream []sheaf.RunID, err error) {
	pinned, _, err := s.Pinned(sheaf.Job{Namespace: job.Namespace, After: job.After, Inputs: job.Inputs})
	for _, in := range pinned.Inputs {
		if id, _, _ := sheaf.CutResult(in.Source); job.Split.IsFrom(in.Name) {
			upstream = append(upstream, sheaf.RunID(id))
		}
	}
	return upstream, err
}

// SharingLimit returns the other unfinished stages whose executions count towards the parallelism of a run.
func (v *view) SharingLimit(r *Run) (others []*Run) {
	if p := r.Job.Parallelism; p == nil || !p.Shared || r.Adjustments.Parallelism != nil {
		return nil
	}
	for x := range scan[*Run](v, tableRuns, byLive, nil) {
		if x.ID != r.ID && cmp.Or(x.Stage.First, x.ID) == cmp.Or(r.Stage.First, r.ID) {
			others = append(others, x)
		}
	}
	return others
}

// Stages returns the runs that have the same partitions as r, in the order of their creation, or nil if there is only r.
func (s *Snapshot) Stages(r *Run) (ids []sheaf.RunID) {
	first := cmp.Or(s.Run(r.Stage.First), r)
	runs := []*Run{first}
	for i := 0; i < len(runs); i++ {
		for _, id := range runs[i].Dependents {
			if x := s.Run(id); x != nil && slices.Contains(x.Stage.Upstream, runs[i].ID) && !slices.Contains(runs, x) {
				runs = append(runs, x)
			}
		}
	}
	slices.SortFunc(runs, func(a, b *Run) int { return cmp.Compare(a.Created, b.Created) })
	for i := 0; i < len(runs) && len(runs) > 1; i++ {
		ids = append(ids, runs[i].ID)
	}
	return ids
}
