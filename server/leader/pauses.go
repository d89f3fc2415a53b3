package leader

import (
	"fmt"
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// hostPause is a host that told a node to wait. The node sends it no requests before until.
type hostPause struct {
	host, reason string
	until        time.Time
}

// paused records the hosts that a node waits for. t.mu is held.
func (t *tracker) paused(node sheaf.NodeID, pauses []*wire.Pause, now time.Time) {
	delete(t.pauses, node)
	for _, p := range pauses {
		t.pauses[node] = append(t.pauses[node], hostPause{p.Host, p.Reason, now.Add(time.Duration(p.WaitMs) * time.Millisecond)})
	}
}

// pausedAt returns the nodes that wait for a host, with their pauses.
func (t *tracker) pausedAt(now time.Time) map[sheaf.NodeID][]hostPause {
	t.mu.Lock()
	defer t.mu.Unlock()
	var all map[sheaf.NodeID][]hostPause
	for node, pauses := range t.pauses {
		for _, p := range pauses {
			if p.until.After(now) {
				if all == nil {
					all = map[sheaf.NodeID][]hostPause{}
				}
				all[node] = append(all[node], p)
			}
		}
	}
	return all
}

// pauses lists the hosts that a run's nodes wait for, if the run reads remote inputs or files.
func (t *Term) pauses(snap *state.Snapshot, r *state.Run) []string {
	far := slices.ContainsFunc(r.Job.Inputs, func(in sheaf.Input) bool { return sheaf.Origin(in.Source) != "" })
	now := time.Now()
	at := t.track.pausedAt(now)
	if len(at) == 0 || !far && len(sheaf.TaskFiles(&r.Job.Task)) == 0 {
		return nil
	}
	var numbers []uint32
	if r.Split.Active {
		numbers = append(numbers, r.Split.Node)
	}
	for _, c := range r.NodeCounts() {
		if c.Assigned > 0 {
			numbers = append(numbers, c.Node)
		}
	}
	var waits []string
	for _, number := range numbers {
		n := snap.NodeByNumber(number)
		if n == nil {
			continue
		}
		for _, p := range at[n.ID] {
			if len(waits) == maxNamed {
				return append(waits, "and it waits for more hosts")
			}
			waits = append(waits, fmt.Sprintf("node %s waits %v for %s, which answered %q: the host asks for fewer requests",
				n.ID, p.until.Sub(now).Round(time.Second), p.host, p.reason))
		}
	}
	return waits
}
