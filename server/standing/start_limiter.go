package standing

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxQueuedStarts is how many new runs may be queued before further starts wait. If thousands of jobs are due together, other runs
	// are queued behind only these.
	maxQueuedStarts = 64
	// queueTimeout is how long starts wait for any queued run to begin. After that those runs wait for something else, such as a node
	// with a GPU, and no longer count.
	queueTimeout = 250 * time.Millisecond
)

// startLimiter paces the starts of jobs that are due together.
type startLimiter struct {
	snapshot   func() *state.Snapshot
	hasRunning func(sheaf.RunID) bool

	mu     sync.Mutex
	queued []sheaf.RunID
}

// add counts a run that was registered.
func (l *startLimiter) add(run sheaf.RunID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.queued = append(l.queued, run)
}

// wait blocks until another start is allowed.
func (l *startLimiter) wait(ctx context.Context) {
	var timeout <-chan time.Time
	for {
		snap := l.snapshot()
		_, changed := snap.WatchRunsOf(state.AllNamespaces)
		progressed, full := l.prune(snap)
		if !full {
			return
		}
		if progressed || timeout == nil {
			timeout = time.After(queueTimeout)
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-snap.Abandoned():
		case <-timeout:
			l.mu.Lock()
			l.queued = nil
			l.mu.Unlock()
			return
		}
	}
}

// prune drops the runs that have begun. It reports whether there were any, and whether too many are still queued.
func (l *startLimiter) prune(snap *state.Snapshot) (progressed, full bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	before := len(l.queued)
	if before < maxQueuedStarts {
		return false, false
	}
	l.queued = slices.DeleteFunc(l.queued, func(id sheaf.RunID) bool {
		r := snap.Run(id)
		return r == nil || r.Status.Terminal() || r.Job.Split != nil && r.StartedMs > 0 || l.hasRunning(id)
	})
	return len(l.queued) < before, len(l.queued) >= maxQueuedStarts
}
