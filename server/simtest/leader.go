package simtest

import (
	"bytes"
	"slices"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/dispatch"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/leader/broker"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// leader is one term of a leader. Its state is lost with it.
type leader struct {
	w             *world
	alive         bool
	startMs       int64 // w.now when the term began
	baseTimeMs    int64 // cluster time at that moment
	core          *dispatch.Core
	queue         *broker.Queue
	copies        *copyLoop
	streams       []*stream // the latest of each node
	lastContact   map[sheaf.NodeID]int64
	inflight      []*proposal
	results       []*wire.Results // waiting for the next commit
	resultStreams []*stream       // source of each of the results; nil for repeated ones
	flushing      bool
}

// proposal is a command that is not yet in the log.
type proposal struct {
	cmd   *fsm.Command
	reply func(fsm.Reply)
	done  bool
}

// elect starts a term with the current log. Occasionally it rebuilds the state machine from the snapshot and the
// entries after it, and checks that the state is the same.
func (w *world) elect() {
	w.rebuild()
	l := &leader{w: w, alive: true, startMs: w.now, baseTimeMs: w.snap().TimeMs(), core: dispatch.New(), queue: broker.NewQueue(),
		lastContact: map[sheaf.NodeID]int64{}}
	if l.baseTimeMs == 0 {
		l.baseTimeMs = w.now
	}
	w.leader, l.copies = l, newCopyLoop(l)
	for n := range w.snap().Nodes() {
		l.lastContact[n.ID] = w.now // one full period forevery known node
	}
	if w.snap().Cluster().ID == "" {
		l.propose(fsm.NewCommand(&fsm.Bootstrap{ClusterId: "c1", Region: "here"}), nil)
	}
	if w.hasPools() {
		l.propose(fsm.NewCommand(&fsm.RaiseLevel{Level: w.maxLevel}), nil)
	}
	for _, name := range namespaces {
		if w.snap().Namespace(name) == nil {
			l.propose(fsm.NewCommand(&fsm.WriteNamespace{Name: name}), nil)
		}
	}
	l.tick()
}

func (w *world) rebuild() {
	if len(w.log) == 0 {
		return
	}
	previous := w.snap().Digest()
	store := state.New(w.chunks)
	m := fsm.New(store)
	from := 0
	if w.image != nil && w.chance(2) {
		if err := m.Restore(bytes.NewReader(w.image)); err != nil {
			w.fail("the snapshot cannot be restored: %v", err)
		}
		from = w.imageIndex
		w.out.Restores++
	} else {
		m = fsm.New(state.New(&state.MemoryChunks{}))
	}
	for i, entry := range w.log[from:] {
		if _, err := m.Apply(uint64(from+i+1), entry); err != nil {
			w.fail("the log cannot be replayed: %v", err)
		}
	}
	if current := m.Store().Snapshot().Digest(); current != previous {
		w.fail("replaying the log from entry %d gives %s, not %s", from, current, previous)
	}
	w.chunks = m.Store().Chunks().(*state.MemoryChunks)
	w.machine = m
}

// crashLeader ends the term. Its pending commands may end up in the log or not, and nobody learns which.
func (w *world) crashLeader() {
	l := w.leader
	l.alive = false
	w.leader = nil
	w.out.Crashes++
	for _, p := range l.inflight {
		if !p.done && w.chance(2) {
			p.done = true
			w.apply(l.stamp(p.cmd))
		}
	}
	for _, s := range l.streams {
		s.cut()
	}
	if w.chance(3) {
		var b bytes.Buffer
		if _, err := w.machine.Image().WriteTo(&b); err != nil {
			w.fail("the snapshot cannot be written: %v", err)
		}
		w.image, w.imageIndex = b.Bytes(), len(w.log)
	}
	w.after(w.between(100, 2500), w.elect)
}

// nowMs returns the cluster time.
func (l *leader) nowMs() int64 { return l.baseTimeMs + l.w.now - l.startMs }

// stamp sets the leader's cluster time in a command.
func (l *leader) stamp(c *fsm.Command) *fsm.Command {
	c.TimeMs = l.nowMs()
	return c
}

// apply appends a command to the log and applies it.
func (w *world) apply(c *fsm.Command) fsm.Reply {
	b, err := fsm.Encode(c)
	if err != nil {
		w.fail("a command cannot be encoded: %v", err)
	}
	before := w.snap()
	w.log = append(w.log, b)
	reply, err := w.machine.Apply(uint64(len(w.log)), b)
	if err != nil {
		w.fail("the machine halted: %v", err)
	}
	_, _ = w.hash.Write(b)
	for _, a := range reply.Answers {
		_, _ = w.hash.Write(a.Verdict)
	}
	w.oracle.applied(c, reply, before, w.snap())
	if b := c.GetDeleteRun(); b != nil && reply.Err == nil {
		if r := before.Run(sheaf.RunID(b.Run)); r != nil && r.Unpublished() != "" {
			w.bucket.sweep(r.ID)
		}
	}
	return reply
}

// propose adds a command to the log. If reply is set, it is called once the command is applied, unless the leader is
// gone.
func (l *leader) propose(c *fsm.Command, reply func(fsm.Reply)) {
	p := &proposal{cmd: c, reply: reply}
	l.inflight = append(l.inflight, p)
	l.w.after(l.w.between(1, 12), func() {
		if p.done || !l.alive {
			return
		}
		p.done = true
		l.inflight = slices.DeleteFunc(l.inflight, func(x *proposal) bool { return x == p })
		before := l.w.snap()
		r := l.w.apply(l.stamp(c))
		l.copies.follow(c, r, before)
		if reply != nil {
			reply(r)
		}
		l.react(c, r)
	})
}

// react does what every leader does after a command: it checks for messages to send.
func (l *leader) react(c *fsm.Command, r fsm.Reply) {
	switch {
	case c.GetRelease() != nil && r.Err == nil:
		l.send(sheaf.NodeID(c.GetRelease().Node), l.core.Ended(sheaf.NodeID(c.GetRelease().Node), r.Ended))
	case c.GetNodePrepareFailed() != nil && r.Err == nil:
		l.send(sheaf.NodeID(c.GetNodePrepareFailed().Node), l.core.Ended(sheaf.NodeID(c.GetNodePrepareFailed().Node), r.Ended))
	}
	if b := c.GetChangeRun(); b != nil && r.Err == nil {
		l.retract(sheaf.RunID(b.Run))
	}
	for _, s := range l.streams {
		if l.core.Outdated(s.node, l.w.snap()) {
			s.cut()
		}
	}
	for run := range l.w.snap().LiveRuns() {
		l.queue.Enqueue(run.ID, broker.Weight{Namespace: run.Job.Namespace, Priority: run.Priority()})
	}
	l.pump()
}

func (l *leader) send(node sheaf.NodeID, kills []*wire.Executions) {
	s := l.streamOf(node)
	for _, e := range kills {
		if s != nil {
			s.down(func(c *client) { c.kill(e) })
		}
	}
}

// pump sends the queued work to connected nodes.
func (l *leader) pump() {
	snap := l.w.snap()
	for _, s := range l.streams {
		if !s.open {
			continue
		}
		for _, e := range l.core.Next(s.node, 64, snap) {
			s.down(func(c *client) { c.assign(e) })
		}
		l.send(s.node, l.core.Kills(s.node, snap))
	}
}

func (l *leader) streamOf(node sheaf.NodeID) *stream {
	for _, s := range l.streams {
		if s.node == node && s.open {
			return s
		}
	}
	return nil
}

// tick does the work of all the leader's loops.
func (l *leader) tick() {
	if !l.alive {
		return
	}
	w := l.w
	w.after(w.between(40, 120), l.tick)
	snap := w.snap()
	now := l.nowMs()
	if d := snap.NextDeadlineMs(); d > 0 && d <= now || now-snap.TimeMs() > 500 {
		l.propose(fsm.NewCommand(&fsm.AdvanceTime{}), nil)
	}
	for n := range snap.Nodes() {
		if n.Status == sheaf.NodeReady && w.now-l.lastContact[n.ID] > leaseMs {
			l.lastContact[n.ID] = w.now
			l.propose(fsm.NewCommand(&fsm.NodeLost{Node: string(n.ID), Session: n.Session,
				Reason: "silent"}), func(r fsm.Reply) {
				if current := w.snap().Node(n.ID); current == nil || current.Status == sheaf.NodeDown {
					l.core.Lost(n.ID)
					if s := l.streamOf(n.ID); s != nil {
						s.cut()
					}
				}
			})
		}
	}
	for run := range snap.LiveRuns() {
		l.queue.Enqueue(run.ID, broker.Weight{Namespace: run.Job.Namespace, Priority: run.Priority()})
	}
	l.compareRuns()
	l.evaluate()
	l.mitigate(snap)
	l.copies.endDrains(snap)
	l.pump()
}

// commit combines results into one command.
func (l *leader) commit(x *wire.Results, from *stream) {
	l.results = append(l.results, x)
	l.resultStreams = append(l.resultStreams, from)
	if l.flushing {
		return
	}
	l.flushing = true
	l.w.after(l.w.between(0, 6), func() {
		if !l.alive {
			return
		}
		results, streams := l.results, l.resultStreams
		l.results, l.resultStreams, l.flushing = nil, nil, false
		l.propose(fsm.NewCommand(&fsm.CommitPartitions{Results: results}),
			func(r fsm.Reply) {
				for i, a := range r.Answers {
					if s := streams[i]; s != nil {
						l.core.Answered(sheaf.NodeID(results[i].RanOn()), a)
						seen := l.w.oracle.history.seen(results[i])
						s.down(func(c *client) {
							seen()
							c.answered(a)
						})
					}
				}
			})
	})
}

// hello handles the first message of a stream.
func (l *leader) hello(s *stream, h *wire.Hello) {
	w := l.w
	rec, err := l.core.Hello(h, w.snap())
	if err != nil {
		s.cut()
		return
	}
	l.lastContact[s.node] = w.now
	s.number = rec.Stream
	for _, old := range l.streams {
		if old.node == s.node {
			old.cut()
		}
	}
	l.streams = slices.DeleteFunc(l.streams, func(x *stream) bool { return x.node == s.node })
	l.streams = append(l.streams, s)
	s.down(func(c *client) { c.welcome(rec.Kill, rec.Start) })
	l.copies.core.NodesChanged()
	l.copies.wake(5)
	if w.hasCopies() && s.client.destroyedMs > 0 {
		l.copies.checkOutputs(s)
	}
	for _, x := range rec.Release {
		l.propose(fsm.NewCommand(x), nil)
	}
}
