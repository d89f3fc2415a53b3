package events

import (
	"cmp"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// notification reports a notification that could not be delivered. Others have no events.
func (d *deriver) notification(before, after *state.Notification) {
	if before == nil || after == nil || before.LastError == after.LastError && before.Abandoned == after.Abandoned {
		return
	}
	eventType := "NotificationFailed"
	if after.Abandoned {
		eventType = "NotificationDropped"
	}
	d.add(sheaf.Event{Topic: sheaf.TopicRun, Type: eventType, Key: cmp.Or(string(after.Run), after.Job), Job: after.Job,
		Namespace: after.Namespace, Reason: after.LastError})
}
