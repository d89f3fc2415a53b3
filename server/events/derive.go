package events

import (
	"cmp"
	"time"

	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

func msTime(ms int64) time.Time { return time.UnixMilli(ms).UTC() }

// deriver holds the events of one entry.
type deriver struct {
	index     uint64
	time      time.Time
	after     *state.Snapshot
	requester string // who requested the entry
	events    []sheaf.Event
}

func (d *deriver) add(e sheaf.Event) {
	e.Index, e.Time, e.By = d.index, d.time, d.requester
	d.events = append(d.events, e)
}

// tableHandlers maps each table to the events for a change of its rows. A table without an entry has no events; a test reports
// tables that were forgotten.
var tableHandlers = map[string]func(*deriver, state.Change){
	"runs":       typed((*deriver).run),
	"nodes":      typed((*deriver).node),
	"backups":    nil, // reported with the command that placed it
	"touched":    nil, // only tracks changes of the other tables
	"tombstones": nil, // reported with the deleted run
	"standing":   typed((*deriver).standing),
	"notices":    typed((*deriver).notification),
	"secrets":    nameOnly(sheaf.TopicSecret, "Secret", func(x *state.Secret) (string, string) { return x.Name, x.Namespace }),
	"policies":   nameOnly(sheaf.TopicACL, "Policy", func(x *state.Policy) (string, string) { return x.Name, "" }),
	"tokens":     tokenChanged,
	"namespaces": nameOnly(sheaf.TopicNamespace, "Namespace", func(x *state.Namespace) (string, string) { return x.Name, x.Name }),

	"carryovers":  nil, // the checkpoints and interruptions of partitions are no events
	"uploads":     nil, // uploads, pools and join tokens have no topic
	"pools":       nil,
	"join_tokens": nil,
	"usage":       nil,

	"members":        nil, // a machine that has joined is announced when it registers as a node
	"cluster_tokens": nil,
}

// nameOnly returns a function for rows whose events contain only the row's name.
func nameOnly[T any](topic sheaf.Topic, noun string, call func(*T) (name, namespace string)) func(*deriver, state.Change) {
	return typed(func(d *deriver, before, after *T) {
		eventType := "Changed"
		switch {
		case before == nil:
			eventType = "Created"
		case after == nil:
			eventType = "Deleted"
		}
		name, namespace := call(cmp.Or(after, before))
		d.add(sheaf.Event{Topic: topic, Type: noun + eventType, Key: name, Namespace: namespace})
	})
}

// tokenChanged reports a revoked token as deleted, although its row stays for a while.
func tokenChanged(d *deriver, c state.Change) {
	if t, ok := c.Before.(*state.Token); ok && t.Revoked {
		return
	}
	if t, ok := c.After.(*state.Token); ok && t.Revoked {
		c.After = nil
	}
	nameOnly(sheaf.TopicACL, "Token", func(x *state.Token) (string, string) { return x.Accessor, "" })(d, c)
}

// typed adapts a handler for rows of one type to a handler for changes.
func typed[T any](f func(d *deriver, before, after *T)) func(*deriver, state.Change) {
	return func(d *deriver, c state.Change) {
		before, _ := c.Before.(*T)
		after, _ := c.After.(*T)
		f(d, before, after)
	}
}

// derive derives the events of an entry. The effects of its command on partitions come first, since they often
// explain why a run's status changed. The changes of the rows follow.
func (d *deriver) derive(a fsm.AppliedEntry) {
	d.command(a)
	for _, c := range a.Changes {
		if f := tableHandlers[c.Table]; f != nil {
			f(d, c)
		}
	}
}
