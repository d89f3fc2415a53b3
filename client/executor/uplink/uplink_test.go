package uplink

import (
	"testing"
	"time"

	"github.com/sheaf-run/agent/client/session"
)

func TestMaxIdle(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Link)
		want   time.Duration
	}{
		"idle":                  {func(*Link) {}, time.Second},
		"no session":            {func(l *Link) { l.welcomed = false }, 0},
		"deletions to confirm":  {func(l *Link) { l.ConfirmDeleted("r") }, 0},
		"a rejection to report": {func(l *Link) { l.rejection = "full" }, 0},
	} {
		l := &Link{out: &session.Outbox{}, welcomed: true, lease: 16 * time.Second}
		c.change(l)
		if got := l.MaxIdle(); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
