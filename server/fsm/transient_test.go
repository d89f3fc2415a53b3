package fsm_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/sheaf"
)

// TestWarningAfterCheckpoint: a run warns once, and only of partitions that have succeeded after a checkpoint.
func TestWarningAfterCheckpoint(t *testing.T) {
	s := newScript(t)
	for _, line := range []string{"bootstrap c1 here", "level 7", "job r count=3 checkpoint", "node n boot=a"} {
		s.line(line)
	}
	for p, stop := range []string{"stopped", "stopped+a", "stopped+b"} {
		s.line(fmt.Sprintf("place r n %d", p))
		s.line(fmt.Sprintf("result r n %d@1=%s", p, stop))
		s.line(fmt.Sprintf("place r n %d", p))
		s.line(fmt.Sprintf("result r n %d@2=ok", p))
	}
	if got := s.snap().Run("r").Warnings(); len(got) != 1 || !strings.Contains(got[0], "partition 1 continued from a checkpoint") {
		t.Errorf("got %q, want one warning about partition 1", got)
	}
}

// TestInterruptionsHaveTheirOwnBound: each way to be interrupted fails a partition at the hundredth time, and a retry starts a new count.
func TestInterruptionsHaveTheirOwnBound(t *testing.T) {
	for name, c := range map[string]struct {
		node, interrupt string
		placements      int // until it fails; 0 for never
	}{
		"a transient client is lost":      {"t", "lost t", fsm.MaxInterruptions},
		"a stop without a checkpoint":     {"n", "result r n 0@%d=stopped", fsm.MaxInterruptions},
		"a stop with the same checkpoint": {"n", "result r n 0@%d=stopped+same", fsm.MaxInterruptions + 1},
		"a stop with a new checkpoint":    {"n", "result r n 0@%[1]d=stopped+%[1]d", 0},
		"a lasting client is lost":        {"n", "lost n", fsm.MaxLosses},
	} {
		s := newScript(t)
		for _, line := range []string{"bootstrap c1 here", "level 7", "join-token t1 spot default 1h", "job r count=1 checkpoint"} {
			s.line(line)
		}
		interrupt := func(attempt int) (failed bool) {
			s.line("node n boot=a")
			s.line("join t t1 key default")
			s.line("place r " + c.node + " 0")
			if c.interrupt[0] == 'l' {
				s.line(c.interrupt)
			} else {
				s.line(fmt.Sprintf(c.interrupt, attempt))
			}
			return s.snap().Run("r").Status == sheaf.RunFailed
		}
		got := 0
		for attempt := 1; attempt <= 2*fsm.MaxInterruptions && got == 0; attempt++ {
			if interrupt(attempt) {
				got = attempt
			}
		}
		if got != c.placements {
			t.Errorf("%s: got a failure at attempt %d, want %d", name, got, c.placements)
		}
		if s.line("retry r failed"); got > 0 && interrupt(got+1) {
			t.Errorf("%s: got a failure right after a retry, want a new count", name)
		}
	}
}
