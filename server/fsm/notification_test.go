package fsm_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
)

// confirmNotices returns the command of a line "confirm …".
func confirmNotices(f []string) *fsm.Command {
	c := &fsm.ConfirmNotices{}
	for _, x := range f {
		n, problem, failed := strings.Cut(x, "=")
		if !failed {
			c.Delivered = append(c.Delivered, uint64(number(n)))
			continue
		}
		c.Problems = append(c.Problems, &fsm.NoticeProblem{Notice: uint64(number(n)), Problem: problem, GaveUp: problem == "gave-up"})
	}
	return &fsm.Command{Body: &fsm.Command_ConfirmNotices{ConfirmNotices: c}}
}

// notifications lists the notifications, and how many were dropped.
func (s *script) notices() string {
	var b strings.Builder
	for n := range s.snap().Notifications() {
		fmt.Fprintf(&b, "%d %s %s", n.Number, n.Event, n.Job)
		for _, x := range []struct{ name, value string }{{"run", string(n.Run)}, {"status", string(n.Status)}, {"message", n.Message},
			{"problem", n.LastError}} {
			if x.value != "" {
				fmt.Fprintf(&b, " %s=%q", x.name, x.value)
			}
		}
		if n.ScheduledMs > 0 {
			fmt.Fprintf(&b, " scheduled=%d", n.ScheduledMs)
		}
		b.WriteByte('\n')
	}
	if n := s.snap().DroppedNotifications(); n > 0 {
		fmt.Fprintf(&b, "dropped: %d\n", n)
	}
	return b.String()
}

// TestNoticesAreBounded: a receiver that never answers must not fill the memory of all servers. The oldest notifications are dropped and
// counted. A snapshot keeps the rest, with the counters.
func TestNoticesAreBounded(t *testing.T) {
	const limit, excess = 10_000, 5
	s := newScript(t)
	for _, line := range []string{"bootstrap c1 here", "level 3", "secret put default hook sealed", "standing put tick 1 allow late"} {
		s.line(line)
	}
	for i := 1; i <= limit+excess; i++ {
		s.line(fmt.Sprintf("start tick - due=%d next=%d skip=missed", i, i+1))
	}
	count := func(snap *state.Snapshot) (n int, first uint64) {
		for x := range snap.Notifications() {
			if n == 0 {
				first = x.Number
			}
			n++
		}
		return n, first
	}
	if n, first := count(s.snap()); n != limit || first != excess+1 || s.snap().DroppedNotifications() != excess {
		t.Errorf("got %d notifications from number %d and %d dropped, want %d, %d and %d",
			n, first, s.snap().DroppedNotifications(), limit, excess+1, excess)
	}
	var image bytes.Buffer
	if _, err := s.m.Image().WriteTo(&image); err != nil {
		t.Fatal(err)
	}
	m := fsm.New(state.New(&state.MemoryChunks{}))
	if err := m.Restore(&image); err != nil {
		t.Fatal(err)
	}
	if snap := m.Store().Snapshot(); snap.Digest() != s.snap().Digest() {
		t.Error("got a different digest after a restore, want the same")
	}
	s.line("time +170h") // a week after the leader should have abandoned them
	s.line("confirm")
	if n, _ := count(s.snap()); n != 0 || s.snap().DroppedNotifications() != limit+excess {
		t.Errorf("after a week: got %d notifications and %d dropped, want all dropped", n, s.snap().DroppedNotifications())
	}
}
