package simtest

import (
	"github.com/sheaf-run/agent/sheaf"
)

// stream is the connection of a session. Its messages arrive in order or not at all. When it breaks, messages in transit are lost, and each
// side notifications at a different time.
type stream struct {
	w        *world
	open     bool
	leader   *leader
	client   *client
	node     sheaf.NodeID
	session  uint64
	number   uint64 // assigned by the leader after Hello
	lastUp   int64  // when the last message to the leader arrives: later ones must not overtake it
	lastDown int64
}

// latency returns the delay of a message: usually short, sometimes very long.
func (w *world) latency() int64 {
	if !w.faultsStopped && w.chance(25) {
		return w.between(50, 1500)
	}
	return w.between(1, 20)
}

// up delivers f at the leader.
func (s *stream) up(f func(*leader)) {
	w := s.w
	s.lastUp = max(s.lastUp, w.now+w.latency())
	w.after(s.lastUp-w.now, func() {
		if s.open && s.leader.alive {
			s.leader.lastContact[s.node] = w.now
			f(s.leader)
			return
		}
		w.out.Losses++
		if !s.leader.alive {
			s.cut()
		}
	})
}

// down delivers f at the client.
func (s *stream) down(f func(*client)) {
	w := s.w
	s.lastDown = max(s.lastDown, w.now+w.latency())
	w.after(s.lastDown-w.now, func() {
		if s.open && s.client.stream == s {
			f(s.client)
		} else {
			w.out.Losses++
		}
	})
}

// cut breaks the stream. The client notifications after a while, and continues its work until then.
func (s *stream) cut() {
	if !s.open {
		return
	}
	s.open = false
	s.leader.core.Closed(s.node, s.number)
	if s.number != 0 {
		s.leader.copies.core.Disconnected(s.node)
		s.leader.copies.wake(5)
	}
	s.w.after(s.w.between(1, 800), func() {
		if s.client.stream == s {
			s.client.disconnected()
		}
	})
}

// call is a request from a client to the leader. Request and response may be lost or late, and the request may arrive twice. f runs at the
// leader.
func (w *world) call(c *client, f func(*leader)) {
	times := 1
	if w.chance(8) {
		times = 2
		w.out.Duplicates++
	}
	for range times {
		if !w.faultsStopped && w.chance(12) {
			w.out.Losses++
			continue
		}
		w.after(w.latency(), func() {
			if l := w.leader; l != nil && !c.partitioned {
				l.lastContact[c.id] = w.now
				f(l)
			}
		})
	}
}

// respond sends the response to a call.
func (w *world) respond(c *client, f func()) {
	boot := c.boot
	if !w.faultsStopped && w.chance(12) {
		w.out.Losses++
		return
	}
	w.after(w.latency(), func() {
		if c.alive && c.boot == boot && !c.partitioned {
			f()
		}
	})
}
