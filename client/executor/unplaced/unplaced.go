// Package unplaced bounds the outputs on a node that wait for their command, so that producers wait instead of filling the disk.
package unplaced

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// diskShare is the inverse of the part of the disk's capacity that one run's outputs may take while they wait.
	diskShare = 4
	// commandTimeout is how long outputs count while their command reports nothing. It may have been killed.
	commandTimeout = 2 * time.Minute
	// admitTimeout is how long a push waits for space: less than its sender waits for progress.
	admitTimeout = 30 * time.Second
	// admitPoll is how often it checks.
	admitPoll = 10 * time.Millisecond
)

// Tracker counts the bytes of each run that wait. Its methods may be called concurrently.
type Tracker struct {
	capacity func() int64

	mu   sync.Mutex
	runs map[sheaf.RunID]*backlog
}

type backlog struct {
	sizes    map[store.Key]int64
	bytes    int64
	progress time.Time // when it began, or the command last reported
}

// NewTracker returns a tracker for a disk. capacity returns its free and reclaimable bytes.
func NewTracker(capacity func() int64) *Tracker {
	return &Tracker{capacity: capacity, runs: map[sheaf.RunID]*backlog{}}
}

// Add counts the output of an attempt.
func (t *Tracker) Add(run sheaf.RunID, k store.Key, bytes int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.add(run, k, bytes)
}

func (t *Tracker) add(run sheaf.RunID, k store.Key, bytes int64) {
	b := t.runs[run]
	if b == nil {
		b = &backlog{sizes: map[store.Key]int64{}, progress: time.Now()}
		t.runs[run] = b
	}
	b.bytes += bytes - b.sizes[k]
	b.sizes[k] = bytes
}

// Refresh notes that the command of a run is alive, and busy with outputs.
func (t *Tracker) Refresh(run sheaf.RunID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if b := t.runs[run]; b != nil {
		b.progress = time.Now()
	}
}

// Remove stops counting outputs: their command has dealt with them, or they were deleted.
func (t *Tracker) Remove(run sheaf.RunID, keys ...store.Key) {
	t.mu.Lock()
	defer t.mu.Unlock()
	b := t.runs[run]
	if b == nil || len(keys) == 0 {
		return
	}
	for _, k := range keys {
		b.bytes -= b.sizes[k]
		delete(b.sizes, k)
	}
	if b.progress = time.Now(); len(b.sizes) == 0 {
		delete(t.runs, run)
	}
}

// IsFull reports whether a run should produce nothing for now.
func (t *Tracker) IsFull(run sheaf.RunID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.exceeds(run, 0)
}

// exceeds reports whether outputs of a run wait, and would take too much with further bytes. The caller holds the lock.
func (t *Tracker) exceeds(run sheaf.RunID, bytes int64) bool {
	maps.DeleteFunc(t.runs, func(_ sheaf.RunID, b *backlog) bool { return time.Since(b.progress) > commandTimeout })
	b := t.runs[run]
	return b != nil && b.bytes > 0 && b.bytes+bytes > t.capacity()/diskShare
}

// Admit counts an output that is about to arrive, if there is space for it. With mayWait it waits for that for a while.
func (t *Tracker) Admit(ctx context.Context, run sheaf.RunID, k store.Key, bytes int64, mayWait bool) error {
	for began := time.Now(); !t.tryAdd(run, k, bytes); {
		if !mayWait || time.Since(began) > admitTimeout || wait.Sleep(ctx, admitPoll) != nil {
			return sheaf.Unavailable.New("a quarter of its disk has outputs that their command has not fetched yet")
		}
	}
	return nil
}

func (t *Tracker) tryAdd(run sheaf.RunID, k store.Key, bytes int64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.exceeds(run, bytes) {
		return false
	}
	t.add(run, k, bytes)
	return true
}
