package events

import (
	"maps"
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// Server is a member of the raft cluster.
type Server struct {
	ID      string
	Address string
	Voter   bool
}

func (s Server) role() string {
	if s.Voter {
		return "voter"
	}
	return "nonvoter"
}

// Configured adds the events for an entry that changes the set of servers.
func (l *Log) Configured(index uint64, servers []Server) {
	l.mu.Lock()
	before := l.servers
	timestamp := l.time
	l.servers = map[string]Server{}
	for _, s := range servers {
		l.servers[s.ID] = s
	}
	after := l.servers
	l.mu.Unlock()
	var events []sheaf.Event
	event := func(s Server, eventType, oldRole, newRole string) {
		events = append(events,
			sheaf.Event{Index: index, Time: timestamp, Topic: sheaf.TopicServer, Type: eventType, Key: s.ID, Was: oldRole, Status: newRole,
				Reason: s.Address})
	}
	for _, id := range slices.Sorted(maps.Keys(after)) {
		s := after[id]
		switch old, known := before[id]; {
		case before == nil: // the first configuration that this server sees does not mean that any server joined
		case !known:
			event(s, "ServerJoined", "", s.role())
		case old.Voter != s.Voter:
			event(s, "ServerRoleChanged", old.role(), s.role())
		case old.Address != s.Address:
			event(s, "ServerMoved", s.role(), s.role())
		}
	}
	for _, id := range slices.Sorted(maps.Keys(before)) {
		if _, ok := after[id]; !ok {
			event(before[id], "ServerLeft", before[id].role(), "")
		}
	}
	l.add(index, events)
}
