package multiregion

import (
	"cmp"
	"context"
	"maps"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// blockage is a region's report that none of its nodes can take partitions of a run, for example because all are down or drained. Like
// an [Outage] it can pass, so it is not in the log. Each heartbeat of the region repeats it.
type blockage struct {
	reason string
	since  time.Time // when this term learned of it
}

// SetBlocked stores which runs a region cannot work on according to its latest heartbeat, and reports whether that has changed.
func (m *Monitor) SetBlocked(region string, runs []*wire.RunRate) (changed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	old, current := m.blocked[region], map[sheaf.RunID]blockage{}
	for _, x := range runs {
		if id := sheaf.RunID(x.Run); x.Blocked != "" {
			current[id] = blockage{x.Blocked, cmp.Or(old[id].since, time.Now())}
		}
	}
	m.blocked[region] = current
	changed = !maps.Equal(old, current)
	if changed {
		m.Wake()
	}
	return changed
}

func (m *Monitor) blockage(region string, run sheaf.RunID) (blockage, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	b, ok := m.blocked[region][run]
	return b, ok
}

// Blocked returns why a region takes no partitions of a run at present although it responds, or "".
func (m *Monitor) Blocked(region string, r *state.Run) string {
	if b, ok := m.blockage(region, r.ID); ok && !r.Status.Terminal() && m.silence(region) == 0 {
		return "none of its nodes can take the run at present (" + b.reason + ")"
	}
	return ""
}

// checkBlocked lets others run the fixed share of a region that has been blocked for longer than the grace period, or returns the time
// until then. n is the region's row, and age is how long this term has known the run's generation.
func (m *Monitor) checkBlocked(
	ctx context.Context, snap *state.Snapshot, r *state.Run, n *state.Node, age time.Duration,
) (time.Duration, error) {
	b, blocked := m.blockage(n.Remote, r.ID)
	if !blocked || !r.HasFixedShare(n.Remote) || r.WaitsIndefinitely() {
		return 0, nil
	}
	if left := time.Duration(r.Job.Multiregion.Grace) - min(age, time.Since(b.since)); left > 0 {
		return left, nil
	}
	return 0, m.proposeSilent(ctx, &fsm.RegionSilent{Run: string(r.ID), Region: n.Remote, Session: n.Session, Blocked: true})
}
