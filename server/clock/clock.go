// Package clock keeps cluster time, and protects it, tokens and schedules from wall clocks that jump or are wrong.
package clock

import (
	"sync"
	"time"
)

const (
	// maxSkew is how far the wall clock may differ from the time that the monotonic clock implies since an entry was applied. Clocks
	// that are synchronized over the network differ by far less.
	maxSkew = time.Minute
	// maxGap is how far the wall clock may be ahead of the log before retention distrusts it.
	maxGap = time.Hour
)

// Clock is cluster time during one term. It starts where the log left off, or at the wall clock if that is ahead, and then follows
// only the monotonic clock. Jumps of the wall clock have no effect within a term.
type Clock struct {
	Gap Gap

	baseMs int64
	start  time.Time
	anchor *Anchor
}

// NowMs returns cluster time in Unix milliseconds.
func (c *Clock) NowMs() int64 { return c.baseMs + time.Since(c.start).Milliseconds() }

// Until returns the time until a cluster time, or 0 if that has passed.
func (c *Clock) Until(ms int64) time.Duration {
	return time.Duration(max(0, ms-c.NowMs())) * time.Millisecond
}

// Wall returns the present time according to [Anchor.WallMs].
func (c *Clock) Wall() time.Time { return time.UnixMilli(c.anchor.WallMs(Now())) }

// Gap is a stretch of cluster time before a term that no server has measured: the servers were down, or a clock is or was wrong.
type Gap struct {
	EndMs  int64
	Length time.Duration
}

// Age returns how long ago something happened, not counting the gap.
func (g Gap) Age(nowMs, thenMs int64) time.Duration {
	age := time.Duration(nowMs-thenMs) * time.Millisecond
	if thenMs < g.EndMs {
		age -= g.Length
	}
	return age
}

// Instant is one moment on both clocks of a machine.
type Instant struct {
	WallMs int64
	Mono   time.Duration // since this process started
}

var processStart = time.Now()

// Now reads both clocks.
func Now() Instant {
	t := time.Now()
	return Instant{t.UnixMilli(), t.Sub(processStart)}
}

// Anchor relates the log's time to this machine's monotonic clock. With it, a server that was up during the previous term knows the
// time even if its wall clock has jumped since. The zero value is ready to use.
type Anchor struct {
	mu    sync.Mutex
	set   bool
	logMs int64
	mono  time.Duration
}

// Observe records the time of an entry that was just applied. It ignores entries that are older than clock skew explains: the
// server is still catching up on them.
func (a *Anchor) Observe(logMs int64, now Instant) {
	if skew := time.Duration(now.WallMs-logMs) * time.Millisecond; skew.Abs() > maxSkew {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.set, a.logMs, a.mono = true, logMs, now.Mono
}

// WallMs returns the time by which tokens expire, in Unix milliseconds. It is the wall clock's, unless that has jumped ahead in this
// process. Cluster time would not do: it never goes back, so it stays ahead once a leader's clock was.
func (a *Anchor) WallMs(now Instant) int64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.set {
		return now.WallMs
	}
	return min(now.WallMs, a.logMs+(now.Mono-a.mono+maxSkew).Milliseconds())
}

// Start returns the clock of a term that starts now, after an entry from logMs. jump is how far the wall clock has jumped relative to
// the monotonic clock. If it has, the monotonic clock counts.
func (a *Anchor) Start(logMs int64, now Instant) (c *Clock, jump time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	c = &Clock{baseMs: max(logMs, now.WallMs), start: time.Now(), anchor: a}
	if a.set {
		expectedMs := a.logMs + (now.Mono - a.mono).Milliseconds()
		jump = time.Duration(now.WallMs-expectedMs) * time.Millisecond
		if jump.Abs() <= maxSkew {
			return c, 0
		}
		c.baseMs = max(logMs, expectedMs)
	}
	// If cluster time is ahead of the wall clock, an earlier leader's clock was ahead or this one is behind. In the first case
	// everything looks older than it is.
	if ahead := time.Duration(c.baseMs-now.WallMs) * time.Millisecond; ahead > maxSkew {
		c.Gap = Gap{c.baseMs, ahead}
	} else if idle := time.Duration(c.baseMs-logMs) * time.Millisecond; !a.set && logMs > 0 && idle > maxGap {
		c.Gap = Gap{c.baseMs, idle}
	}
	return c, jump
}
