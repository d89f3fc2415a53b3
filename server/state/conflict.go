package state

import (
	"slices"

	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// Conflict names two committed outputs that cannot be merged. It refers to their exact bytes. So it holds as long as both are committed,
// and again if they are produced again with the same bytes.
type Conflict struct {
	Output     string          `json:"output"`
	Path       []byte          `json:"path"`
	Directory  bool            `json:"directory,omitempty"`
	Partitions [2]int          `json:"between"` // partitions, ascending
	Manifests  [2]table.Digest `json:"manifests"`
}

// ConflictHolds reports whether the two partitions of the run have committed the outputs that c names.
func (o *Origins) ConflictHolds(r *Run, c *Conflict) bool {
	for i, p := range c.Partitions {
		if r.Partitions == nil || p >= r.Partitions.Len() {
			return false
		}
		if m, ok := o.Lookup(r, p); !ok || m.Row.Output != c.Manifests[i] {
			return false
		}
	}
	return true
}

// Conflict returns the conflict that keeps the run's committed outputs from being merged, or nil if none is known. A
// run has at most one: the first that was found.
func (s *Snapshot) Conflict(r *Run) *sheaf.OutputConflict {
	c := r.Conflict
	if c == nil || !s.Origins().ConflictHolds(r, c) {
		return nil
	}
	return c.Public(r.Job)
}

// Public returns the API form of the conflict.
func (c *Conflict) Public(job *sheaf.Job) *sheaf.OutputConflict {
	x := &sheaf.OutputConflict{Output: c.Output, Path: string(c.Path), Partitions: c.Partitions, Directory: c.Directory}
	output := sheaf.Output{Merge: job.MergeOf(c.Output),
		Intermediate: slices.ContainsFunc(job.Outputs, func(o sheaf.Output) bool { return o.Name == c.Output && o.Intermediate })}
	x.Message = x.Text() + ", and they cannot be merged; " + x.HintFor(output, job.Split.HasRows())
	return x
}
