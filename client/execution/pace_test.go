package execution

import (
	"testing"
	"time"
)

func TestStartsArePaced(t *testing.T) {
	const interval = time.Second
	c := newTestCore(3)
	c.SetStartInterval(interval)
	addPreparedRun(c, spec("a", func(s *Spec) { s.Timeout = interval / 2 }), 4, t0)
	for _, step := range []struct {
		at     time.Duration
		starts int
		next   time.Duration
	}{
		{0, 1, interval},
		{interval - 1, 0, interval},
		{interval + time.Millisecond, 1, 2 * interval}, // a late timer does not lower the rate
		{10 * interval, 1, 11 * interval},              // and a pause allows no burst
	} {
		now := t0.Add(step.at)
		c.Tick(now, func(*Run) time.Duration { return time.Minute })
		fx := effects(c, now)
		if next, _ := c.NextStart(now); len(fx.Start) != step.starts || next.Sub(t0) != step.next {
			t.Fatalf("at %v: got %d starts and the next at %v, want %d and %v", step.at, len(fx.Start), next.Sub(t0),
				step.starts, step.next)
		}
		for _, e := range fx.Start {
			if !e.Started.Equal(now) || e.Stop != StopNone {
				t.Errorf("at %v: got the start %v and the stop %v, want no time counted before its turn", step.at, e.Started, e.Stop)
			}
		}
	}
}
