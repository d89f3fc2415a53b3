package clock

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// skewTTL is how long a comparison with the other servers' clocks is valid. A jump of this server's own clock is noticed
	// immediately.
	skewTTL = time.Minute
	// SkewRecheck replaces skewTTL while this clock is skewed, so that starts resume soon after its correction.
	SkewRecheck = 5 * time.Second
)

// SkewDetector compares the wall clock of this server, by which jobs start on schedule, with the clocks of the other servers.
type SkewDetector struct {
	// Peers returns how far the clocks of the other servers that respond are ahead of this one, and the number of all servers. nil
	// disables the comparison.
	Peers  func(context.Context) (offsets []time.Duration, servers int)
	Logger *slog.Logger

	logged atomic.Bool // the present skew was logged

	mu         sync.Mutex
	measured   bool
	measuredAt Instant
	skew       time.Duration // at measuredAt; see aheadOfMedian
}

// aheadOfMedian returns how far a clock is ahead of the median of all servers' clocks, negative if it is behind. offsets says how far
// the clocks of the servers that responded are ahead of it. Without responses from a majority the clock is trusted: a leader without
// a majority cannot start anything anyway.
func aheadOfMedian(offsets []time.Duration, servers int) time.Duration {
	all := append([]time.Duration{0}, offsets...)
	if 2*len(all) <= servers {
		return 0
	}
	slices.Sort(all)
	return -(all[(len(all)-1)/2] + all[len(all)/2]) / 2
}

// estimate returns how far the clock is ahead of the median, and whether the last comparison is still valid. Between comparisons, the
// monotonic clock shows whether this clock has jumped.
func (d *SkewDetector) estimate(now Instant) (skew time.Duration, fresh bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.measured {
		return 0, false
	}
	elapsed := now.Mono - d.measuredAt.Mono
	skew = d.skew + time.Duration(now.WallMs-d.measuredAt.WallMs)*time.Millisecond - elapsed
	if skew.Abs() > maxSkew {
		return skew, elapsed < SkewRecheck
	}
	return skew, elapsed < skewTTL
}

func (d *SkewDetector) record(skew time.Duration, now Instant) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.measured, d.skew, d.measuredAt = true, skew, now
}

// Check returns how far this server's clock is ahead of the servers' median if that is too far to start jobs on schedule, else 0. It
// logs when that changes.
func (d *SkewDetector) Check(ctx context.Context) time.Duration {
	if d.Peers == nil {
		return 0
	}
	skew, fresh := d.estimate(Now())
	if !fresh {
		skew = aheadOfMedian(d.Peers(ctx))
		if ctx.Err() != nil {
			return 0
		}
		d.record(skew, Now())
	}
	if skew.Abs() <= maxSkew {
		if d.logged.Swap(false) {
			d.Logger.Info("jobs start on schedule again: this server's clock agrees with the others")
		}
		return 0
	}
	if !d.logged.Swap(true) {
		d.Logger.Error("no job starts on schedule: "+describeSkew(skew),
			"remedy", "correct this machine's clock, or run `agent operator raft transfer-leadership`")
	}
	return skew
}

// Now returns the time of schedules: the wall clock's, or the servers' median if this clock is skewed. Unlike [Anchor.WallMs], it follows
// a jump that the other servers' clocks have made too: that is how a correction looks, or the end of a machine's sleep.
func (d *SkewDetector) Now(ctx context.Context) time.Time {
	skew := d.Check(ctx)
	return time.Now().Add(-skew)
}

// Problem returns why no job starts on schedule, or "". It does not contact other servers.
func (d *SkewDetector) Problem() string {
	if skew, _ := d.estimate(Now()); skew.Abs() > maxSkew {
		return describeSkew(skew)
	}
	return ""
}

func describeSkew(skew time.Duration) string {
	direction := "ahead of"
	if skew < 0 {
		direction = "behind"
	}
	return fmt.Sprintf("the leader's clock is %s %s the servers' median", skew.Abs().Round(time.Second), direction)
}
