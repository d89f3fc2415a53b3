package leader

import (
	"fmt"
	"time"

	"github.com/sheaf-run/agent/server/leader/straggler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// ETA estimates the range in which a run will end, from how long its partitions took. ok is false if there is nothing
// to estimate from.
func (t *Term) ETA(snap *state.Snapshot, r *state.Run) (low, high time.Duration, ok bool) {
	c := r.Counts()
	if r.Partitions == nil || r.Stopping() || r.Paused() || c.Pending+c.Assigned == 0 {
		return 0, 0, false
	}
	now := time.Now()
	t.track.mu.Lock()
	defer t.track.mu.Unlock()
	track := t.track.runs[r.ID]
	if track == nil {
		return 0, 0, false
	}
	a := straggler.Ahead{Backups: r.Job.Backups, Durations: &track.tail.took}
	a.Running = track.longest(r, straggler.MaxLooked, now)
	a.Waiting = max(c.Pending+c.Assigned-len(track.running), 0)
	a.Ends, a.Within = track.rate.count(now, windowSeconds)
	for _, n := range r.NodeCounts() {
		if n.Assigned == 0 {
			continue
		}
		at := int(n.Assigned)
		if node := snap.NodeByNumber(n.Node); node != nil {
			if x := track.nodes[node.ID]; x != nil && x.slots > 0 {
				at = min(at, x.slots)
			} else {
				at = min(at, slots(&node.Node, r.Job.Task.Resources))
			}
		}
		a.Slots += at
	}
	return straggler.ETA(a)
}

// WhyBackedUp returns why a partition got a second attempt in this term, or "" if it got none.
func (t *Term) WhyBackedUp(run sheaf.RunID, partition int) string {
	t.track.mu.Lock()
	defer t.track.mu.Unlock()
	if r := t.track.runs[run]; r != nil {
		return r.tail.why[uint32(partition)]
	}
	return ""
}

// AboutTail describes the second attempts that were made at slow partitions of a run.
func (t *Term) AboutTail(run sheaf.RunID) []string {
	t.track.mu.Lock()
	defer t.track.mu.Unlock()
	r := t.track.runs[run]
	if r == nil || r.tail.made == 0 {
		return nil
	}
	return []string{fmt.Sprintf("%d backups were started for slow partitions, and %d of them finished first", r.tail.made, r.tail.won)}
}
