package client

import (
	"path/filepath"
	"testing"
)

// Partitions that only waited on clients that were stopped counted a loss each time, and failed without having started.
func TestStopReturnsTheQueue(t *testing.T) {
	l := newFakeLeader(t)
	_, stop := l.start(l.config(withSpy, func(c *Config) { c.Slots = 4 }))
	l.run("r", spyJob(map[string]any{"hold": filepath.Join(t.TempDir(), "never")}), 100)
	l.assign("r", 0, 100, 1)
	l.waitFor("four run", func() bool { return l.running == 4 })
	stop()
	l.waitFor("the queue is back", func() bool { return len(l.retracted) > 0 })
	l.mu.Lock()
	defer l.mu.Unlock()
	if d := l.retracted[0].GetDropped(); l.retracted[0].GetId() != 0 || len(d.GetFirst()) != 1 || d.First[0] != 4 || d.Count[0] != 96 {
		t.Errorf("got %v, want 96 partitions from 4, with ID 0", l.retracted[0])
	}
	if l.heartbeat.GetError() == "" {
		t.Errorf("got heartbeat %v, want one that rejects further work", l.heartbeat)
	}
}
