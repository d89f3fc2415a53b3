package client

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestRuntimeComesAndGoes: the servers learn when a driver's runtime starts after the agent, and when it is gone.
// Executions of other drivers continue meanwhile.
func TestRuntimeComesAndGoes(t *testing.T) {
	t.Run("asked", func(t *testing.T) { runtimeComesAndGoes(t, false) })
	t.Run("with a socket to look for", func(t *testing.T) { runtimeComesAndGoes(t, true) })
}

func runtimeComesAndGoes(t *testing.T, socket bool) {
	dir := t.TempDir()
	runtime, hold := filepath.Join(dir, "runtime"), filepath.Join(dir, "go")
	l := newLeader(t)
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
					t.Errorf("driver is described as %+v", d)
				}
				return d.Healthy
			}
		}
		t.Errorf("no driver spy in %+v", n.Drivers)
		return false
	}
	l.until("it is unhealthy", func() bool { return !healthy() })

	l.run("other", spyJob(map[string]any{"hold": hold}, func(j *sheaf.Job) { j.Task.Driver = "deaf" }), 1)
	l.assign("other", 0, 1, 1)
	l.until("one runs", func() bool { return l.running == 1 })
	if err := os.WriteFile(runtime, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	l.until("it is healthy", healthy)
	l.until("the execution is listed in the new session", func() bool { return len(l.hello.GetExecuting()) == 1 })

	l.run("r", spyJob(nil), 1)
	l.assign("r", 0, 1, 1)
	l.until("it ran", func() bool { return len(l.results) == 1 })

	if err := os.Remove(runtime); err != nil {
		t.Fatal(err)
	}
	l.run("late", spyJob(nil), 1)
	l.assign("late", 0, 1, 1)
	l.until("it is unhealthy again", func() bool { return !healthy() })
	if err := os.WriteFile(hold, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	l.result("other.0.1")
}
