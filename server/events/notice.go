package events

import (
	"cmp"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// notice reports a notification that could not be delivered. Others have no events.
func (d *derived) notice(before, after *state.Notice) {
	if before == nil || after == nil || before.Problem == after.Problem && before.GaveUp == after.GaveUp {
		return
	}
	what := "NotificationFailed"
	if after.GaveUp {
		what = "NotificationDropped"
	}
	d.add(sheaf.Event{Topic: sheaf.TopicRun, Type: what, Key: cmp.Or(string(after.Run), after.Job), Job: after.Job,
		Namespace: after.Namespace, Reason: after.Problem})
}
