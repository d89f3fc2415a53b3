package sandbox

import (
	"testing"

	"github.com/sheaf-run/agent/internal/localexec"
	"github.com/sheaf-run/agent/sheaf"
)

func TestOnlyRunsOfOneCommandShareWorkers(t *testing.T) {
	key := func(run sheaf.RunID, command string) string {
		return WorkerKey(run, &sheaf.Job{Name: "j", Meta: map[string]string{localexec.InvocationMeta: command},
			Task: sheaf.Task{Worker: &sheaf.Worker{}}})
	}
	for name, c := range map[string]struct {
		first, second string
		want          bool
	}{
		"one run":              {key("r1", ""), key("r1", ""), true},
		"two submissions":      {key("r1", ""), key("r2", ""), false},
		"two runs of one feed": {key("r1", "a"), key("r2", "a"), true},
		"two commands":         {key("r1", "a"), key("r2", "b"), false},
	} {
		if got := c.first == c.second; got != c.want {
			t.Errorf("%s: got shared = %t, want %t", name, got, c.want)
		}
	}
}
