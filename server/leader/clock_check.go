package leader

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/sheaf-run/agent/server/state"
)

const (
	// clockChecked is how long the comparison with the other servers' clocks is good for. Jumps of this server's own
	// clock are noticed at once.
	clockChecked = time.Minute
	// wrongClockChecked is the same while this clock is wrong, so that starts follow soon after its correction.
	wrongClockChecked = 5 * time.Second
)

// clockCheck compares the wall clock of this server, by which jobs start on schedule, with the clocks of the others.
type clockCheck struct {
	mu    sync.Mutex
	known bool
	at    instant       // of the comparison
	off   time.Duration // at that time; see aheadOfMedian
}

// aheadOfMedian returns how far a clock is ahead of the median of all servers' clocks, negative if it is behind. others
// says how far the clocks of the servers that answered are ahead of it. If most servers have not answered, nothing
// speaks against the clock: earlier versions do not tell their time, and a leader without a majority cannot start
// anything anyway.
func aheadOfMedian(others []time.Duration, servers int) time.Duration {
	all := append([]time.Duration{0}, others...)
	if 2*len(all) <= servers {
		return 0
	}
	slices.Sort(all)
	return -(all[(len(all)-1)/2] + all[len(all)/2]) / 2
}

// now returns how far the clock is ahead of the median at a moment, and whether the comparison is recent enough. In
// between, the monotonic clock shows whether this clock has jumped.
func (c *clockCheck) now(now instant) (off time.Duration, recent bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.known {
		return 0, false
	}
	passed := now.mono - c.at.mono
	off = c.off + time.Duration(now.wallMs-c.at.wallMs)*time.Millisecond - passed
	if off.Abs() > trustedSkew {
		return off, passed < wrongClockChecked
	}
	return off, passed < clockChecked
}

func (c *clockCheck) compared(off time.Duration, now instant) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.known, c.off, c.at = true, off, now
}

// clockOff returns how far this server's clock is ahead of the servers' median if that is too far to start jobs on
// schedule, else 0. It logs when that changes.
func (t *Term) clockOff(ctx context.Context) time.Duration {
	if t.Clocks == nil {
		return 0
	}
	now := instantOf(time.Now())
	off, recent := t.clocks.now(now)
	if !recent {
		others, servers := t.Clocks(ctx)
		if ctx.Err() != nil {
			return 0
		}
		now = instantOf(time.Now())
		off = aheadOfMedian(others, servers)
		t.clocks.compared(off, now)
	}
	wrong := off.Abs() > trustedSkew
	if t.clockWrong.Swap(wrong) != wrong {
		if wrong {
			t.Logger.Error("no job starts on schedule: "+describeOff(off),
				"remedy", "correct this machine's clock, or run `agent operator raft transfer-leadership`")
		} else {
			t.Logger.Info("jobs start on schedule again: this server's clock agrees with the others")
		}
	}
	if !wrong {
		return 0
	}
	return off
}

// clockStops reports whether there are jobs with a schedule, and this server's clock is too wrong to start them.
func (t *Term) clockStops(ctx context.Context, snap *state.Snapshot) bool {
	for range snap.Due() {
		return t.clockOff(ctx) != 0
	}
	return false
}

// StartsWait returns why no job starts on schedule, or "".
func (t *Term) StartsWait() string {
	if off, _ := t.clocks.now(instantOf(time.Now())); off.Abs() > trustedSkew {
		return describeOff(off)
	}
	return ""
}

func describeOff(off time.Duration) string {
	way := "ahead of"
	if off < 0 {
		way = "behind"
	}
	return fmt.Sprintf("the leader's clock is %s %s the servers' median", off.Abs().Round(time.Second), way)
}

// ScheduleTime returns the time from which the next start of a schedule is computed: this server's clock, or the servers'
// median if the clock is wrong.
func (t *Term) ScheduleTime(ctx context.Context) time.Time {
	off := t.clockOff(ctx)
	if off != 0 {
		return time.Now().Add(-off)
	}
	return time.UnixMilli(t.accessMs())
}
