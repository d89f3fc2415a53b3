package state

import (
	"fmt"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// Arguments returns the arguments that name the run on the command line.
func (r *Run) Arguments() string {
	if ns := r.Job.Namespace; ns != "" && ns != sheaf.DefaultNamespace {
		return "-namespace " + ns + " " + string(r.ID)
	}
	return string(r.ID)
}

// LossError returns an error about a lost part of the run's result, with the remedy.
func (r *Run) LossError(class sheaf.Class, msg string) *sheaf.Error {
	if url := r.PublishedURL(); url != "" && !r.Result.Superseded {
		msg += "; the result was published at " + url
	}
	return class.New(msg).WithRemedy(sheaf.RemedyRetryLost, r.Arguments())
}

// PublishedURL returns the URL of the run's published manifest or CAR file, or "".
func (r *Run) PublishedURL() string {
	if !r.Result.Published || r.Job.Publish == nil {
		return ""
	}
	dir := strings.TrimSuffix(r.Job.Publish.To, "/") + "/" + string(r.ID)
	if c := r.Result.Car; c.Root != "" {
		return fmt.Sprintf("%s/%d/result.car", dir, c.Attempt)
	}
	return dir + "/manifest.json"
}

// OutputLoss returns why the committed output of a partition, or of the reduce, cannot be read, or nil. It finds the outputs that
// [Snapshot.CountUnreachable] counts. The class is Unavailable while the output may come back, and NotFound otherwise.
func (s *Snapshot) OutputLoss(r *Run, i int) *sheaf.Error {
	subject, node, missing := fmt.Sprintf("the output of partition %d", i), uint32(0), false
	switch {
	case r.IsReduce(i) && r.Reduce.Done:
		subject, node, missing = "the output of the reduce", r.Reduce.Node, r.Reduce.Lost
	case r.Partitions == nil || i >= r.Partitions.Len():
		return nil
	default:
		m, ok := s.Origin(r, i)
		if !ok && r.Partitions.Row(i).State == sheaf.PartitionReused {
			if r.IsExpired() {
				return r.ExpiredError()
			}
			return r.LossError(sheaf.NotFound, subject+" is lost: the run that made it no longer has it")
		}
		if !ok {
			return nil
		}
		node, missing = m.Row.Node, m.Run.Lost.Contains(m.Partition)
	}
	switch n := s.NodeByNumber(node); {
	case n == nil && r.Spread != nil && len(r.Spread.Removed) > 0:
		return r.LossError(sheaf.NotFound, subject+" is lost: its node was purged, or its region removed")
	case n == nil:
		return r.LossError(sheaf.NotFound, subject+" is lost: its node was purged")
	case s.IsRemoved(n):
		return r.LossError(sheaf.NotFound, fmt.Sprintf("%s is lost: node %s was removed", subject, n.Name))
	case n.Status == sheaf.NodeDown:
		return r.LossError(sheaf.Unavailable, fmt.Sprintf("%s is unavailable: node %s is down", subject, n.Name))
	case missing && n.Remote != "":
		return r.LossError(sheaf.NotFound, fmt.Sprintf("%s is lost: region %s no longer has it", subject, n.Remote))
	case missing:
		return r.LossError(sheaf.NotFound, fmt.Sprintf("%s is lost: node %s no longer has it", subject, n.Name))
	}
	return nil
}

// ManifestLoss returns why the manifest of a run's merged result cannot be read, or nil.
func (s *Snapshot) ManifestLoss(r *Run) *sheaf.Error {
	if !r.Result.Sealed {
		return nil
	}
	switch n := s.NodeByNumber(r.Result.Node); {
	case n == nil || s.IsRemoved(n):
		return r.LossError(sheaf.Unavailable, "the node that holds the result's manifest is gone")
	case n.Status == sheaf.NodeDown:
		return r.LossError(sheaf.Unavailable, fmt.Sprintf("the result's manifest is unavailable: node %s is down", n.Name))
	}
	return nil
}

// IsExpired reports whether retention has released the run's result: its manifest, or the outputs that it reused.
func (r *Run) IsExpired() bool {
	return r.Result.Expired || r.Status.Terminal() && slices.Contains(r.Reuse.Producers, "") && r.Counts().Reused > 0
}

// ExpiredError returns the error for a reader of a result that has expired.
func (r *Run) ExpiredError() *sheaf.Error {
	return sheaf.NotFound.Errorf("the result of run %s has expired; the run stays only because later runs reuse its outputs", r.ID).
		WithHint("read a later run, or keep results for longer with keep")
}
