package events

import (
	"cmp"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// runEvent returns an event about a run.
func runEvent(r *state.Run, topic sheaf.Topic, eventType string) sheaf.Event {
	return sheaf.Event{
		Topic: topic, Type: eventType, Key: string(r.ID), Namespace: r.Job.Namespace, Job: r.Job.Name,
		Generation: int(r.Generation), Status: string(r.Status),
	}
}

// run adds the events for a change of a run. The method command reports changes of its partitions.
func (d *deriver) run(before, after *state.Run) {
	switch {
	case cmp.Or(before, after).IsPack():
		return
	case before == nil:
		e := runEvent(after, sheaf.TopicRun, "RunRegistered")
		e.Count = after.Counts().Total
		d.add(e)
		return
	case after == nil:
		d.add(runEvent(before, sheaf.TopicRun, "RunDeleted"))
		return
	}
	if after.Generation != before.Generation {
		e := runEvent(after, sheaf.TopicRun, "RunRetried")
		e.Was = string(before.Status)
		d.add(e)
	} else if after.Status != before.Status {
		e := runEvent(after, sheaf.TopicRun, "RunStatusChanged")
		e.Was, e.Reason = string(before.Status), after.Error
		d.add(e)
	}
	if before.Partitions == nil && after.Partitions != nil {
		e := runEvent(after, sheaf.TopicRun, "RunSplit")
		e.Count = after.Partitions.Len()
		d.add(e)
	}
	if before.Stop == state.StopNone && after.Stop != state.StopNone && !after.Status.Terminal() {
		e := runEvent(after, sheaf.TopicRun, "RunStopping")
		e.Reason = after.Error
		d.add(e)
	}
	if after.Conflict != nil && after.Conflict != before.Conflict {
		e := runEvent(after, sheaf.TopicRun, "RunConflict")
		e.Reason = after.Conflict.Public(after.Job).Message
		e.Partitions = e.Partitions.Add(after.Conflict.Partitions[0]).Add(after.Conflict.Partitions[1])
		e.Count = 2
		d.add(e)
	}
	if previous, current := before.Adjustments, after.Adjustments; previous.Paused != current.Paused {
		eventType := "RunReleased"
		if current.Paused {
			eventType = "RunHeld"
		}
		d.add(runEvent(after, sheaf.TopicRun, eventType))
	} else if previous != current {
		d.add(runEvent(after, sheaf.TopicRun, "RunAdjusted"))
	}
	if after.Image != before.Image {
		e := runEvent(after, sheaf.TopicRun, "RunImageResolved")
		e.Reason = after.Image
		d.add(e)
	}
	d.prepare(before, after)
}

// prepare adds the events for nodes that could not prepare a run.
func (d *deriver) prepare(before, after *state.Run) {
	previous := map[uint32]uint32{}
	for _, m := range before.Prepare {
		previous[m.Node] = m.Attempts
	}
	for _, m := range after.Prepare {
		if m.Attempts <= previous[m.Node] {
			continue
		}
		e := runEvent(after, sheaf.TopicRun, "RunPrepareFailed")
		e.Node, e.Reason = d.nodeID(m.Node), m.Error
		d.add(e)
	}
}

func (d *deriver) nodeID(number uint32) sheaf.NodeID {
	if n := d.after.NodeByNumber(number); n != nil {
		return n.ID
	}
	return ""
}
