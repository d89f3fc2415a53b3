package events

import (
	"cmp"
	"time"

	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// node adds the events for a change of a node.
func (d *deriver) node(before, after *state.Node) {
	if x := cmp.Or(after, before); x.Remote != "" {
		d.region(before, after)
		return
	}
	event := func(n *state.Node, eventType string) sheaf.Event {
		return sheaf.Event{Topic: sheaf.TopicNode, Type: eventType, Key: string(n.ID), Node: n.ID, Status: string(n.Status), Reason: n.Name}
	}
	if after == nil {
		d.add(event(before, "NodeForgotten"))
		return
	}
	if before == nil {
		d.add(event(after, "NodeRegistered"))
		return
	}
	e := event(after, "")
	e.Was = string(before.Status)
	emit := func(eventType string) {
		e.Type = eventType
		d.add(e)
	}
	if after.Session != before.Session {
		emit("NodeRegistered")
	}
	if after.Status != before.Status && after.Status == sheaf.NodeDown {
		emit("NodeLost")
	}
	switch wasDraining, isDraining := draining(before), draining(after); {
	case isDraining && (!wasDraining || !sameTime(before.Drain.Deadline, after.Drain.Deadline)):
		emit("NodeDraining")
	case wasDraining && !isDraining && after.Drain != nil:
		emit("NodeDrained")
	case wasDraining && !isDraining:
		emit("NodeDrainCancelled")
	}
	if after.Eligible != before.Eligible {
		if after.Eligible {
			emit("NodeEligible")
		} else {
			emit("NodeIneligible")
		}
	}
}

// region adds the events for a change of the row of a region.
func (d *deriver) region(before, after *state.Node) {
	switch {
	case after == nil:
		d.add(sheaf.Event{Topic: sheaf.TopicRegion, Type: "RegionRemoved", Key: before.Remote})
	case before == nil || before.Session != after.Session:
		d.add(sheaf.Event{Topic: sheaf.TopicRegion, Type: "RegionFound", Key: after.Remote})
	}
}

// nodeHealth adds the event for the leader's view of a node.
func (d *deriver) nodeHealth(c *fsm.ChangeNode) {
	n, emit := d.after.Node(sheaf.NodeID(c.Node)), c.GetTell()
	if n == nil || emit == nil {
		return
	}
	if n.Remote != "" {
		d.add(sheaf.Event{Topic: sheaf.TopicRegion, Type: "RegionLost", Key: n.Remote, Reason: emit.Reason})
		return
	}
	e := sheaf.Event{Topic: sheaf.TopicNode, Type: "NodeRecovered", Key: string(n.ID), Node: n.ID, Status: string(n.Status),
		Reason: emit.Reason}
	if emit.Avoided {
		e.Type = "NodeAvoided"
	}
	d.add(e)
}

// draining reports whether a node is being drained.
func draining(n *state.Node) bool { return n.Drain != nil && n.Drain.Done == nil }

func sameTime(a, b *time.Time) bool {
	return a == b || a != nil && b != nil && a.Equal(*b)
}
