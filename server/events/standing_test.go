package events

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/sheaf"
)

// TestStandingJobs: each change of a standing job makes an event, and so does a start that is skipped.
func TestStandingJobs(t *testing.T) {
	c := newCluster(t)
	c.do(fsm.NewCommand(&fsm.RaiseLevel{Level: 2}))
	write := func(eventType fsm.WriteStanding_What, job string) {
		c.do(fsm.NewCommand(&fsm.WriteStanding{What: eventType, Namespace: "default",
			Name: "daily", JobJson: []byte(job), NextMs: 100}))
	}
	const job = `{"name":"daily","namespace":"default","periodic":{"cron":"@daily"}}`
	write(fsm.WriteStanding_WHAT_PUT, job)
	write(fsm.WriteStanding_WHAT_PUT, `{"name":"daily","namespace":"default","priority":60,"periodic":{"cron":"@daily"}}`)
	version := c.m.Store().Snapshot().Standing("default", "daily").Version
	c.do(fsm.NewCommand(&fsm.StartStanding{Namespace: "default", Name: "daily",
		Version: version, DueMs: 100, NextMs: 200, Skip: "missed"}))
	write(fsm.WriteStanding_WHAT_PAUSE, "")
	write(fsm.WriteStanding_WHAT_RESUME, "")
	write(fsm.WriteStanding_WHAT_DELETE, "")
	events, _, _ := c.log.Since(1, []sheaf.Topic{sheaf.TopicRun}, 100)
	want := strings.TrimLeft(`
2 run StandingCreated daily
3 run StandingChanged daily
4 run StandingStartSkipped daily reason=missed
5 run StandingPaused daily
6 run StandingResumed daily
7 run StandingDeleted daily
`, "\n")
	if got := trace(events); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}
