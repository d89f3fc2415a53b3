package state

import (
	"cmp"
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// Stage is the place of a downstream run in its pipeline. The zero value belongs to all other runs.
type Stage struct {
	Upstream []sheaf.RunID `json:"upstream,omitempty"` // one for each input of the job's from, in the order of the inputs
	First    sheaf.RunID   `json:"first,omitempty"`    // the run whose split has made the first rows of all stages
	Origin   sheaf.RunID   `json:"origin,omitempty"`   // the earliest run with the same partitions, unless that is First
	Depth    int           `json:"depth,omitempty"`    // the number of stages before it

	// The other fields follow the upstream runs.
	AwaitsSplit bool   `json:"awaitsSplit,omitempty"` // one is not yet split and compared, or a glob awaits its end
	AwaitsEnd   bool   `json:"awaitsEnd,omitempty"`   // one has not ended, so its outputs may change
	Error       string `json:"error,omitempty"`       // one has failed, and so will this run
	Excused     int    `json:"excused,omitempty"`     // partitions that are skipped for failures which they tolerate
}

// IsDownstream reports whether the run has the rows of other runs.
func (r *Run) IsDownstream() bool { return len(r.Stage.Upstream) > 0 }

// PartitionsFrom returns the earliest run that has the same partitions as r.
func (r *Run) PartitionsFrom() sheaf.RunID { return cmp.Or(r.Stage.Origin, r.Stage.First, r.ID) }

// FailsWith reports whether the run fails if its partitions end with these counts.
func (r *Run) FailsWith(c sheaf.PartitionCounts) bool {
	return r.Stage.Error != "" || c.Failed+c.Cancelled-r.Stage.Excused > r.Job.Failure.Tolerate.Of(c.Total)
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

// Stages returns the runs that go back to the same first run as r, in the order of their creation, or nil if there is only r.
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

// StageSets divides some stages into those with the same partitions. It returns nil if all have the same.
func (s *Snapshot) StageSets(ids []sheaf.RunID) (sets [][]sheaf.RunID) {
	var origins []sheaf.RunID
	for _, id := range ids {
		origin := s.Run(id).PartitionsFrom()
		if !slices.Contains(origins, origin) {
			origins, sets = append(origins, origin), append(sets, nil)
		}
		i := slices.Index(origins, origin)
		sets[i] = append(sets[i], id)
	}
	if len(sets) < 2 {
		return nil
	}
	return sets
}
