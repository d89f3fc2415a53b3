package placement

import (
	"slices"
	"sync"
	"time"

	"github.com/sheaf-run/agent/server/leader/quota"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// shortageCache holds the result of [quota.Shortages], which depends on all runs and nodes.
type shortageCache struct {
	mu      sync.Mutex
	expires time.Time
	reasons map[sheaf.RunID]string
}

// guaranteeShortage returns why no node can honour the guarantee of a run, or "".
func (e *Evaluator) guaranteeShortage(snap *state.Snapshot, r *state.Run) string {
	active := func(r *state.Run) bool { return r.InFlight() > 0 || r.Reduce.Active }
	if len(snap.Quota(r.Job.Namespace).Guarantee) == 0 || !active(r) {
		return ""
	}
	c := &e.shortages
	c.mu.Lock()
	defer c.mu.Unlock()
	if start := time.Now(); start.After(c.expires) {
		var nodes []*sheaf.Node
		for n := range snap.Nodes() {
			nodes = append(nodes, &n.Node)
		}
		var runs []*quota.Run
		for _, x := range byPriority(slices.Collect(snap.LiveRuns())) {
			if active(x) {
				runs = append(runs, e.Preemptor.describe(snap, x))
			}
		}
		quota.Claim(snap.Quotas(), nodes, runs)
		c.reasons = quota.Shortages(snap.Quotas(), nodes, runs)
		c.expires = time.Now().Add(max(claimInterval, loadTTLFactor*time.Since(start)))
	}
	return c.reasons[r.ID]
}
