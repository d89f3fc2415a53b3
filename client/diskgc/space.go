package diskgc

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/internal/wait"
)

// MaxReliefs is how often one piece of work waits for copies to make way. It cannot know how much it needs.
const MaxReliefs = 8

const (
	// maxFloor is the free space that Space keeps besides what work is known to need, unless that is more than a quarter of the disk. A
	// task that states no disk may write for a few seconds before the next check.
	maxFloor = 2 << 30
	// minRequest is what a request counts as between two measurements, so that thousands of small ones cause one too.
	minRequest = 256 << 10
	// checkInterval is the time between two checks that no request has caused.
	checkInterval = 2 * time.Second
	// reliefTimeout is how long work waits for the servers to begin to take copies off a full disk, or to say that they are still at it.
	reliefTimeout = 5 * time.Second
	// maxReliefWait ends the wait whatever the servers say: a peer may hang, and an eviction may free nothing. It suffices to hash 100 GB.
	maxReliefWait = 15 * time.Minute
	// futileInterval is how long tasks start without waiting after no copy has made way. A long wait is followed by a longer interval.
	futileInterval = time.Minute
	// A capacity that has changed by a factor of smallChange is reported after reportInterval, and by largeChange immediately. Each report
	// is an entry in the servers' log.
	smallChange, largeChange = 1.25, 2
	reportInterval           = time.Minute
)

// Space frees what can be fetched again before work needs the disk, and follows how much work may use. Its methods may be called
// concurrently.
type Space struct {
	Measure func() (Usage, error)
	// Reclaim deletes up to some bytes that nothing needs, and returns how many it has freed.
	Reclaim func(bytes int64) int64
	// Reclaimable measures those bytes. It may stop once it has found enough.
	Reclaimable func(enough int64) int64
	// OnShortage, if set, is called with the bytes of a request that has left less than the floor.
	OnShortage func(bytes int64)

	mu          sync.Mutex
	credit      int64 // what may be written until the next measurement
	capacity    atomic.Int64
	awaited     atomic.Pointer[time.Time] // when work last waited for space
	futileUntil atomic.Pointer[time.Time]
	served      atomic.Pointer[int64] // the bytes of the last call of NoteServed
	notices     atomic.Uint64         // calls of NoteRelief
}

// Make frees space for some bytes that are about to be written, as far as it can.
func (s *Space) Make(bytes int64) { s.Fits(bytes) }

// Fits is like [Space.Make], and reports whether the bytes fit.
func (s *Space) Fits(bytes int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.credit -= max(bytes, minRequest); s.credit >= 0 {
		return true
	}
	free, ok := s.make(bytes)
	return !ok || free >= bytes
}

// MakeOrAwait is like [Space.Make], and lets second copies make way while the bytes do not fit. It is for a task, whose own write cannot
// wait. Since the bytes are an estimate, a wait in vain is repeated only after a while, or if mustTry is set.
func (s *Space) MakeOrAwait(ctx context.Context, bytes int64, mustTry bool) {
	for i := 0; i < MaxReliefs && !s.Fits(bytes); i++ {
		began := time.Now()
		if t := s.futileUntil.Load(); t != nil && began.Before(*t) && !mustTry {
			return
		}
		if !s.Await(ctx) {
			if ctx.Err() == nil {
				s.futileUntil.Store(new(time.Now().Add(max(futileInterval, restFactor*time.Since(began)))))
			}
			return
		}
	}
}

// make measures the disk, frees space, and returns the free bytes. The caller holds the lock.
func (s *Space) make(bytes int64) (free int64, ok bool) {
	u, err := s.Measure()
	if err != nil {
		return 0, false // the write reports a disk that fails
	}
	wanted := bytes + u.floor()
	if free = u.FreeBytes; free < wanted {
		free += s.Reclaim(wanted - free)
	}
	if free < wanted && bytes > 0 && s.OnShortage != nil {
		s.OnShortage(bytes)
	}
	s.credit = (free - wanted) / 2 // others write too
	return free, true
}

// Await asks for more space after a write has found the disk full, and reports whether it has come in time. The servers must agree before
// a second copy of an output makes way. On a large disk, measuring the runs and hashing the other copy take minutes, so neither counts
// against the timeout.
func (s *Space) Await(ctx context.Context) bool {
	before, err := s.Measure()
	if err != nil || s.OnShortage == nil || before.Bytes == 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, maxReliefWait)
	defer cancel()
	earlier, isServed := s.served.Load(), false
	for end := time.Now().Add(reliefTimeout); time.Now().Before(end); {
		notices := s.notices.Load()
		s.awaited.Store(new(time.Now()))
		s.OnShortage(before.FreeBytes + min(before.floor(), before.Bytes))
		if wait.Sleep(ctx, checkInterval/10) != nil {
			return false
		}
		if u, err := s.Measure(); err == nil && u.FreeBytes > before.FreeBytes+minRequest {
			return true
		}
		if last := s.served.Load(); last != earlier && *last > before.FreeBytes { // a request that fits is somebody else's
			isServed = true
		}
		if !isServed || s.notices.Load() != notices {
			end = time.Now().Add(reliefTimeout)
		}
	}
	return false
}

// NoteServed records that a call of OnShortage for some bytes has led to a check of the disk, and to a report if one could help.
func (s *Space) NoteServed(bytes int64) { s.served.Store(&bytes) }

// NoteRelief records that the servers are taking outputs off this disk.
func (s *Space) NoteRelief() { s.notices.Add(1) }

// IsAwaited reports whether work has just waited for space. Second copies must not take it again.
func (s *Space) IsAwaited() bool {
	t := s.awaited.Load()
	return t != nil && time.Since(*t) < 2*reliefTimeout
}

// floor returns the free space that [Space] keeps.
func (u Usage) floor() int64 { return min(maxFloor, (u.Bytes+u.FreeBytes)/4) }

// Capacity returns the free and reclaimable bytes at the last check.
func (s *Space) Capacity() int64 { return s.capacity.Load() }

// Run checks the disk at intervals until ctx is done. reported is the capacity that the servers know, and reserved returns what running
// executions have reserved. Run calls report when the capacity has changed much.
func (s *Space) Run(ctx context.Context, reported int64, reserved func() int64, report func(capacity int64)) {
	var reportedAt time.Time
	for enough := int64(math.MaxInt64); ; {
		s.mu.Lock()
		free, ok := s.make(0)
		s.mu.Unlock()
		if ok {
			available := free + s.Reclaimable(enough-free)
			s.capacity.Store(available)
			capacity := nextCapacity(reported, available, reserved())
			change := float64(max(capacity, reported, 1)) / float64(max(min(capacity, reported), 1))
			if change >= largeChange || change >= smallChange && time.Since(reportedAt) >= reportInterval {
				reported, reportedAt = capacity, time.Now()
				report(capacity)
			}
			enough = reported
		}
		if wait.Sleep(ctx, checkInterval) != nil {
			return
		}
	}
}

// nextCapacity returns the capacity nearest to the reported one. Running executions have written between nothing and their reservation.
func nextCapacity(reported, available, reserved int64) int64 {
	return min(max(reported, available), available+reserved)
}
