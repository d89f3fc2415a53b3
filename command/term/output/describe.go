package output

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// StartFormat is the layout for the start times of standing jobs.
const StartFormat = "Mon 2006-01-02 15:04 MST"

// RunStatus returns a run's status, marked if the run is held or has expired, or if some of its outputs cannot be read.
func RunStatus(s sheaf.RunStub) string {
	if s.Held && !s.Status.Terminal() {
		return string(s.Status) + " (held)"
	}
	if s.Expired {
		return string(s.Status) + " (expired)"
	}
	if s.Unreached > 0 && s.Status.Terminal() {
		return string(s.Status) + " (outputs lost)"
	}
	return string(s.Status)
}

// SingleCopies describes outputs that have only one copy.
func SingleCopies(c sheaf.SingleCopies) string {
	return "1 for " + phrase.Count(c.Outputs, "output") + ": " + phrase.Escape(c.Reason)
}

// Took returns the time from a run's first placement to its end, or to now. It is marked if it includes the wait for a retry.
func Took(s sheaf.RunStub, now time.Time) string {
	if s.Started == nil {
		return ""
	}
	took := Duration(cmp.Or(s.Ended, &now).Sub(*s.Started))
	if s.Generation > 1 {
		took += " (retried)"
	}
	return took
}

// TimeLeft returns the time that a run needs at the rate that it has had for elapsed. It is 0 until a partition has ended.
func TimeLeft(p sheaf.PartitionCounts, elapsed time.Duration) time.Duration {
	ended := p.Succeeded + p.Failed
	if ended == 0 {
		return 0
	}
	perTask := elapsed / time.Duration(ended)
	return (perTask * time.Duration(p.Total-p.Reused-ended)).Round(time.Second)
}

// Done returns the number of partitions that have a result. Failed and cancelled ones have ended, but are not done.
func Done(p sheaf.PartitionCounts) int { return p.Succeeded + p.Reused }

// PartitionCounts formats the number of partitions in each state: "2 running, 5 succeeded".
func PartitionCounts(p sheaf.PartitionCounts) string {
	return cmp.Or(strings.Join(StateCounts(p), ", "), "no partitions")
}

// StateCounts formats the count of each state that has partitions.
func StateCounts(p sheaf.PartitionCounts) (counts []string) {
	states := []string{"pending", "assigned", "running", "succeeded", "reused", "failed", "cancelled", "skipped", "waiting"}
	for i, n := range []int{p.Pending - p.Waiting, p.Assigned, p.Running, p.Succeeded, p.Reused, p.Failed,
		p.Cancelled - p.Skipped, p.Skipped, p.Waiting} {
		if n > 0 {
			counts = append(counts, phrase.Comma(n)+" "+states[i])
		}
	}
	return counts
}

// NodeID formats a node's ID for tables: its first 8 characters, or the name of a region.
func NodeID(id sheaf.NodeID) string {
	if sheaf.IsRegionNode(id) {
		return sheaf.NameOfNode(id)
	}
	return fmt.Sprintf("%.8s", id)
}

// NodeLabel formats a node's name and ID for sentences. Regions have only a name.
func NodeLabel(name string, id sheaf.NodeID) string {
	if sheaf.IsRegionNode(id) {
		return sheaf.NameOfNode(id)
	}
	if name == "" { // it has left
		return fmt.Sprintf("node %.8s", id)
	}
	return fmt.Sprintf("node %s (%.8s)", phrase.Escape(name), id)
}

// NodeStatus returns a node's status, and why it gets no new work or less.
func NodeStatus(n sheaf.Node) string {
	status := string(n.Status)
	switch {
	case n.Drain != nil && n.Drain.Done == nil:
		status += ", draining"
	case n.Drain != nil:
		status += ", empty"
	case !n.Eligible:
		status += ", ineligible"
	case n.Refuses != "":
		status += ", refusing"
	case n.Avoided != "":
		status += ", avoided"
	}
	return status
}

// Trigger describes the data changes that start a standing job, or returns "".
func Trigger(job sheaf.Standing) string {
	if len(job.OnChange) == 0 {
		return ""
	}
	if job.When != "" {
		return "when " + phrase.Escape(job.When) + " is written in " + strings.Join(job.OnChange, ", ")
	}
	return "on change of " + strings.Join(job.OnChange, ", ")
}

// RunIDs returns the IDs of runs.
func RunIDs(runs []sheaf.RunStub) (ids []string) {
	for _, r := range runs {
		ids = append(ids, string(r.ID))
	}
	return ids
}
