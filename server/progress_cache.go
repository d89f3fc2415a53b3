package server

import (
	"sync"
	"time"

	"github.com/sheaf-run/agent/server/leader"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// minCostToCache is the duration from which a computed progress is cached. With a thousand nodes it takes milliseconds, and everybody
	// who watches a run requests it.
	minCostToCache = time.Millisecond
	// ttlFactor is the lifetime of an entry as a multiple of its cost, and maxTTL the maximum lifetime.
	ttlFactor = 9
	maxTTL    = 250 * time.Millisecond
	// maxEntries is the maximum number of entries.
	maxEntries = 1024
)

// progressCache caches the progress of runs whose calculation took long.
type progressCache struct {
	mu   sync.Mutex
	runs map[sheaf.RunID]progressEntry
}

// progressEntry is a run's progress. It is valid until a point in time, as long as version has not changed.
type progressEntry struct {
	Progress
	version runVersion
	expires time.Time
}

// runVersion has the properties of a run that invalidate its cached progress immediately when they change.
type runVersion struct {
	term         *leader.Term
	status       sheaf.RunStatus
	generation   uint32
	priority     int
	paused       bool
	dependencies int
	backups      int
}

func newRunVersion(term *leader.Term, r *state.Run) runVersion {
	return runVersion{term, r.Status, r.Generation, r.Priority(), r.Paused(), len(r.WaitsFor), r.Backups}
}

// get returns the cached progress of a run, or calculates it.
func (c *progressCache) get(id sheaf.RunID, version runVersion, compute func() Progress) Progress {
	start := time.Now()
	c.mu.Lock()
	entry, ok := c.runs[id]
	c.mu.Unlock()
	if ok && entry.version == version && start.Before(entry.expires) {
		return entry.Progress
	}
	p := compute()
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	elapsed := now.Sub(start)
	if elapsed < minCostToCache {
		delete(c.runs, id)
		return p
	}
	if c.runs == nil || len(c.runs) >= maxEntries {
		c.runs = map[sheaf.RunID]progressEntry{}
	}
	c.runs[id] = progressEntry{p, version, now.Add(min(ttlFactor*elapsed, maxTTL))}
	return p
}
