package client

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestDriverHealthChanges: the servers learn when a driver's runtime starts after the agent, and when it is gone.
// Executions of other drivers continue meanwhile.
func TestDriverHealthChanges(t *testing.T) {
	t.Run("by fingerprint", func(t *testing.T) { testDriverHealthChanges(t, false) })
	t.Run("by socket", func(t *testing.T) { testDriverHealthChanges(t, true) })
}

func testDriverHealthChanges(t *testing.T, socket bool) {
	dir := t.TempDir()
	runtime, hold := filepath.Join(dir, "runtime"), filepath.Join(dir, "go")
	l := newFakeLeader(t)
	l.start(l.config(withSpy, func(c *Config) {
		c.Drivers[1].Env = []string{spyNeeds + "=" + runtime}
		if socket {
			c.Drivers[1].Socket = runtime
		}
	}))
	healthy := func() bool {
		var n sheaf.Node
		if err := json.Unmarshal(l.registered.GetNodeJson(), &n); err != nil {
			t.Error(err)
		}
		for _, d := range n.Drivers {
			if d.Name == "spy" {
				if d.Healthy == (d.Reason != "") {
					t.Errorf("got driver %+v, want a reason only if it is unhealthy", d)
				}
				return d.Healthy
			}
		}
		t.Errorf("no driver spy in %+v", n.Drivers)
		return false
	}
	l.waitFor("it is unhealthy", func() bool { return !healthy() })

	l.run("other", spyJob(map[string]any{"hold": hold}, func(j *sheaf.Job) { j.Task.Driver = "deaf" }), 1)
	l.assign("other", 0, 1, 1)
	l.waitFor("one runs", func() bool { return l.running == 1 })
	if err := os.WriteFile(runtime, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	l.waitFor("it is healthy", healthy)
	l.waitFor("the execution is listed in the new session", func() bool { return len(l.hello.GetExecuting()) == 1 })

	l.run("r", spyJob(nil), 1)
	l.assign("r", 0, 1, 1)
	l.waitFor("it ran", func() bool { return len(l.results) == 1 })

	if err := os.Remove(runtime); err != nil {
		t.Fatal(err)
	}
	l.run("late", spyJob(nil), 1)
	l.assign("late", 0, 1, 1)
	l.waitFor("it is unhealthy again", func() bool { return !healthy() })
	if err := os.WriteFile(hold, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	l.result("other.0.1")
}
