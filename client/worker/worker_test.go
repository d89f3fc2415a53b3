package worker

import (
	"testing"
	"time"

	"github.com/sheaf-run/agent/client/execution"
)

func TestTickInterval(t *testing.T) {
	for name, c := range map[string]struct {
		up   up
		want time.Duration
	}{
		"idle":                 {up{welcomed: true, lease: time.Minute}, idleTickEvery},
		"short lease":          {up{welcomed: true, lease: time.Second}, tickEvery},
		"no session":           {up{lease: time.Minute}, tickEvery},
		"deletions to confirm": {up{welcomed: true, lease: time.Minute, deleted: []string{"r"}}, tickEvery},
		"a refusal to report":  {up{welcomed: true, lease: time.Minute, refused: "full"}, tickEvery},
	} {
		w := &Worker{core: execution.New(execution.Accountant{}), up: c.up, idle: true}
		if got := w.tickInterval(); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
		w.up = up{welcomed: true, lease: c.up.lease}
		if got := w.tickInterval(); got != c.want {
			t.Errorf("%s: %v before the next tick, want %v", name, got, c.want)
		}
	}
}
