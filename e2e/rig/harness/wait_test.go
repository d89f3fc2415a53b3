package harness

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestEventuallyOrStalled(t *testing.T) {
	for _, c := range []struct {
		name       string
		stallAfter time.Duration
		want       bool
	}{
		{"steady progress outlasts the timeout", 10 * Timeout, true},
		{"a stall times out", 2 * Timeout, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			got := EventuallyOrStalled(func() (string, bool) {
				elapsed := time.Since(start)
				return min(elapsed, c.stallAfter).Truncate(time.Minute).String(), elapsed > 4*Timeout
			})
			if got != c.want {
				t.Errorf("%s: got %v, want %v", c.name, got, c.want)
			}
		})
	}
}
