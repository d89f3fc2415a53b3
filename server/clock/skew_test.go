package clock

import (
	"testing"
	"time"
)

// TestAheadOfMedian: a leader whose clock differs from the servers' median must start nothing on schedule, and one whose clock is
// correct must continue although another server's clock is skewed.
func TestAheadOfMedian(t *testing.T) {
	const hour = time.Hour
	for _, tt := range []struct {
		name    string
		offsets []time.Duration
		servers int
		want    time.Duration
	}{
		{"only server", nil, 1, 0},
		{"this one of three is ahead", []time.Duration{-hour, -hour}, 3, hour},
		{"another one of three is ahead", []time.Duration{0, hour}, 3, 0},
		{"behind", []time.Duration{hour, hour + time.Second}, 3, -hour},
		{"two of three respond and disagree", []time.Duration{-hour}, 3, hour / 2},
		{"two of two disagree", []time.Duration{hour}, 2, -hour / 2},
		{"no majority responds", []time.Duration{-hour}, 5, 0},
		{"older versions report no time", nil, 3, 0},
		{"two of five are skewed", []time.Duration{hour, hour, time.Second, -time.Second}, 5, -time.Second},
	} {
		if got := aheadOfMedian(tt.offsets, tt.servers); got != tt.want {
			t.Errorf("%s: got %v, want %v", tt.name, got, tt.want)
		}
	}
}

// TestJumpAfterComparison: a jump and its correction are noticed immediately, not only at the next comparison.
func TestJumpAfterComparison(t *testing.T) {
	var d SkewDetector
	if _, fresh := d.estimate(Instant{}); fresh {
		t.Error("before any comparison: got a fresh estimate, want none")
	}
	d.record(time.Second, Instant{})
	for _, tt := range []struct {
		wall, mono, skew time.Duration
		fresh            bool
	}{
		{30 * time.Second, 30 * time.Second, time.Second, true},
		{61 * time.Second, 61 * time.Second, time.Second, false},
		{time.Hour + 3*time.Second, 3 * time.Second, time.Hour + time.Second, true},
		{time.Hour + 30*time.Second, 30 * time.Second, time.Hour + time.Second, false},
		{31*time.Second - time.Hour, 31 * time.Second, time.Second - time.Hour, false},
	} {
		if skew, fresh := d.estimate(Instant{tt.wall.Milliseconds(), tt.mono}); skew != tt.skew || fresh != tt.fresh {
			t.Errorf("wall %v, monotonic %v: got skew %v, fresh %v; want %v, %v", tt.wall, tt.mono, skew, fresh, tt.skew, tt.fresh)
		}
	}
}
