package worker

import (
	"testing"
	"time"

	"github.com/sheaf-run/agent/client/execution"
)

func TestTickInterval(t *testing.T) {
	for name, c := range map[string]struct {
		up   upstream
		want time.Duration
	}{
		"idle":                  {upstream{welcomed: true, lease: time.Minute}, idleTickInterval},
		"short lease":           {upstream{welcomed: true, lease: time.Second}, activeTickInterval},
		"no session":            {upstream{lease: time.Minute}, activeTickInterval},
		"deletions to confirm":  {upstream{welcomed: true, lease: time.Minute, deleted: []string{"r"}}, activeTickInterval},
		"a rejection to report": {upstream{welcomed: true, lease: time.Minute, rejection: "full"}, activeTickInterval},
	} {
		w := &Worker{core: execution.New(execution.Accountant{}), upstream: c.up, idle: true}
		if got := w.tickInterval(); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
		w.upstream = upstream{welcomed: true, lease: c.up.lease}
		if got := w.tickInterval(); got != c.want {
			t.Errorf("%s: got %v before the next tick, want %v", name, got, c.want)
		}
	}
}
