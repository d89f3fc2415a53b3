package events

import (
	"cmp"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// standing reports a change of a standing job. The run of a start has events of its own.
func (d *deriver) standing(before, after *state.Standing) {
	x := cmp.Or(after, before)
	event := func(eventType, reason string) {
		d.add(sheaf.Event{Topic: sheaf.TopicRun, Type: "Standing" + eventType, Key: x.Name, Job: x.Name, Namespace: x.Namespace,
			Reason: reason})
	}
	switch {
	case before == nil:
		event("Created", "")
		return
	case after == nil:
		event("Deleted", "")
		return
	case before.Version != after.Version:
		event("Changed", "")
	case before.Paused != after.Paused && after.Paused:
		event("Paused", "")
	case before.Paused != after.Paused:
		event("Resumed", "")
	}
	if n := len(after.Skipped); n > 0 && (len(before.Skipped) == 0 || before.Skipped[len(before.Skipped)-1] != after.Skipped[n-1]) {
		event("StartSkipped", after.Skipped[n-1].Reason)
	}
}
