package events

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/sheaf"
)

// TestNotifications: a notification that cannot be delivered makes events, so that alerts notice it; others make none.
func TestNotifications(t *testing.T) {
	c := newCluster(t)
	c.do(fsm.NewCommand(&fsm.RaiseLevel{Level: 3}))
	c.do(fsm.NewCommand(&fsm.WriteSecret{Namespace: "default", Name: "hook",
		Sealed: []byte("x")}))
	const job = `{"name":"daily","namespace":"default","periodic":{"cron":"@daily"},"notify":[{"url_secret":"hook","on":["late"]}]}`
	c.do(fsm.NewCommand(&fsm.WriteStanding{Namespace: "default", Name: "daily",
		JobJson: []byte(job), NextMs: 100}))
	version := c.m.Store().Snapshot().Standing("default", "daily").Version
	c.do(fsm.NewCommand(&fsm.StartStanding{Namespace: "default", Name: "daily",
		Version: version, DueMs: 100, NextMs: 200, Skip: "missed"}))
	problem := func(p *fsm.NoticeProblem) {
		c.do(fsm.NewCommand(&fsm.ConfirmNotices{Problems: []*fsm.NoticeProblem{p}}))
	}
	problem(&fsm.NoticeProblem{Notice: 1, Problem: "status 503"})
	problem(&fsm.NoticeProblem{Notice: 1, Problem: "status 503"})
	problem(&fsm.NoticeProblem{Notice: 1, Problem: "status 503", GaveUp: true})
	c.do(fsm.NewCommand(&fsm.ConfirmNotices{Delivered: []uint64{1}}))
	events, _, _ := c.log.Since(3, []sheaf.Topic{sheaf.TopicRun}, 100)
	want := strings.TrimLeft(`
4 run StandingStartSkipped daily reason=missed
5 run NotificationFailed daily reason=status 503
7 run NotificationDropped daily reason=status 503
`, "\n")
	if got := trace(events); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}
