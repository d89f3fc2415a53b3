package regions

import (
	"fmt"
	"maps"
	"slices"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/dispatch"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/multiregion/share"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// session connects a region that runs partitions, the worker, to the home of their runs. Messages arrive in order or
// not at all.
type session struct {
	w        *world
	worker   *leader
	home     *leader
	node     sheaf.NodeID // the worker's row at home
	book     *share.Ledger
	closed   bool
	open     bool   // reconciled
	number   uint64 // in the home's dispatch core
	lastUp   int64
	lastDown int64

	specs   map[sheaf.RunID]uint32 // generation of the runs that the worker knows, at home
	stored  map[sheaf.RunID]bool   // runs of which the worker may have something, at home
	inbox   []func(done func())    // messages of the home that wait for the worker's log
	busy    bool
	outages *wire.Outages        // as last reported
	copying bool                 // a list of files
	reaped  map[sheaf.RunID]bool // deletions that the worker has to confirm
}

// connect opens sessions with a home for as long as the leader leads.
func (l *leader) connect(home *region) {
	if !l.alive {
		return
	}
	l.w.after(l.w.between(150, 500), func() { l.connect(home) })
	if l.homes[home.name] != nil || !l.alive {
		return
	}
	s := &session{w: l.w, worker: l, node: sheaf.RegionNode(l.name), specs: map[sheaf.RunID]uint32{}, stored: map[sheaf.RunID]bool{},
		reaped: map[sheaf.RunID]bool{}}
	l.homes[home.name] = s
	l.w.after(l.w.latency(), func() {
		s.home = home.leader
		if s.home == nil || !l.alive || l.w.cut[pair(l.name, home.name)] {
			s.end()
			return
		}
		l.w.touch(s)
		s.home.propose(fsm.NewCommand(&fsm.RegisterNode{
			Region: l.name, BootId: l.snap().Cluster().ID, NodeJson: fmt.Appendf(nil, `{"id":%q,"name":%q}`, s.node, s.node),
		}), func(r fsm.Reply) {
			homeState := state.Home{Region: home.name, Cluster: home.snap().Cluster().ID, Epoch: home.snap().Epoch()}
			s.down(func() { s.hello(r.Session, homeState) })
		})
	})
	l.w.after(1000, func() { // the registration may have been lost
		if !s.open {
			s.end()
		}
	})
}

func (s *session) hello(number uint64, home state.Home) {
	if !share.Accepted(s.worker.snap(), home) {
		s.end()
		return
	}
	s.book = share.NewLedger(s.home.name, s.node, number)
	h := s.book.Hello(s.worker.snap(), s.worker.snap().Cluster().ID)
	s.up(func() { s.home.welcome(s, h) })
}

// welcome reconciles with a worker.
func (l *leader) welcome(s *session, h *wire.Hello) {
	if old := l.workers[s.worker.name]; old != nil {
		old.end()
	}
	rec, err := l.core.Hello(h, l.snap())
	if err != nil {
		s.end()
		return
	}
	l.workers[s.worker.name], s.open, s.number = s, true, rec.Stream
	delete(l.disconnectedAt, s.worker.name)
	s.down(func() {
		s.handle(s.book.Welcome(s.worker.snap(), &wire.Welcome{Kill: rec.Kill, Start: rec.Start, Report: rec.Report}))
		s.report()
	})
	for _, x := range rec.Release {
		l.propose(fsm.NewCommand(x), nil)
	}
	for _, e := range rec.Lost {
		l.propose(fsm.NewCommand(&fsm.InvalidateOutput{Outputs: e,
			Reason: "region " + s.worker.name + " no longer has them", Note: true}), nil)
	}
	for i, run := range h.Kept {
		s.stored[sheaf.RunID(run)] = true
		if dispatch.IsForeign(h, i, l.snap()) {
			s.deleted(sheaf.RunID(run), &wire.RunEnd{Run: run, Unknown: true})
			continue
		}
		s.specs[sheaf.RunID(run)] = 0
	}
	s.pump()
}

// pump sends the worker what it has to know: the end of runs, executions that are no longer valid, and new ones.
func (s *session) pump() {
	if !s.open {
		return
	}
	snap := s.home.snap()
	for _, run := range slices.Sorted(maps.Keys(s.specs)) {
		r := snap.Run(run)
		if r != nil && !r.Status.Terminal() {
			continue
		}
		delete(s.specs, run)
		if r == nil {
			deleted := snap.Tombstone(run) != nil
			s.deleted(run, &wire.RunEnd{Run: string(run), Delete: deleted, Unknown: !deleted})
			continue
		}
		s.down(func() {
			s.handle(s.book.End(s.worker.snap(), &wire.RunEnd{Run: string(run), Status: string(r.Status)}))
		})
	}
	for run := range s.stored {
		if _, known := s.specs[run]; !known && snap.Tombstone(run) != nil && snap.Run(run) == nil {
			s.specs[run] = 0 // deleted after its end
		}
	}
	for _, e := range s.home.core.Kills(s.node, snap) {
		s.down(func() { s.handle(s.book.Drop(s.worker.snap(), e)) })
	}
	for _, e := range s.home.core.Next(s.node, 64, snap) {
		r := snap.Run(sheaf.RunID(e.Run))
		if s.specs[r.ID] != r.Generation {
			s.specs[r.ID], s.stored[r.ID] = r.Generation, true
			spec := &wire.RunSpec{Run: e.Run, Generation: r.Generation, JobJson: state.EncodeJob(r.SharedJob(s.worker.name))}
			ref := &fsm.Share{Home: s.home.name, Cluster: snap.Cluster().ID, Epoch: snap.Epoch(), Created: r.Created}
			if r.Job.Split != nil {
				root := r.SharedRoot(s.worker.name)
				ref.Partitions, ref.Manifest = uint32(r.Partitions.Len()), root[:]
			}
			s.down(func() { s.register(spec, ref) })
		}
		s.down(func() { s.assign(e) })
	}
}

// deleted has the worker delete a run. It confirms that once it has nothing left.
func (s *session) deleted(run sheaf.RunID, end *wire.RunEnd) {
	s.down(func() {
		s.handle(s.book.End(s.worker.snap(), end))
		s.reaped[run] = true
	})
}

// register makes a run of the home a share, or reports why that is not possible.
func (s *session) register(spec *wire.RunSpec, ref *fsm.Share) {
	s.queue(func(done func()) {
		s.worker.propose(s.book.Open(spec, ref), func(r fsm.Reply) {
			s.book.Opened(spec, ref, r.Err)
			done()
		})
	})
}

func (s *session) unprepared(p *wire.PrepareResult) {
	s.up(func() {
		delete(s.specs, sheaf.RunID(p.Run)) // it gets the job again with the next attempt
		n := s.home.snap().Node(s.node)
		s.home.propose(fsm.NewCommand(&fsm.NodePrepareFailed{Run: p.Run,
			Node: string(s.node), Session: n.Session, Error: p.Error}), func(r fsm.Reply) {
			for _, e := range s.home.core.Ended(s.node, r.Ended) {
				s.down(func() { s.handle(s.book.Drop(s.worker.snap(), e)) })
			}
		})
	})
}

func (s *session) assign(e *wire.Executions) {
	s.queue(func(done func()) {
		s.run(s.book.Assign(s.worker.snap(), e), func() {
			s.report()
			done()
		})
	})
}

// handle applies commands once earlier messages are handled.
func (s *session) handle(commands []*fsm.Command) {
	if len(commands) > 0 {
		s.queue(func(done func()) { s.run(commands, done) })
	}
}

// queue handles the messages of the home one after the other.
func (s *session) queue(do func(done func())) {
	s.inbox = append(s.inbox, do)
	s.next()
}

func (s *session) next() {
	if s.busy || len(s.inbox) == 0 || s.closed {
		return
	}
	do := s.inbox[0]
	s.inbox, s.busy = s.inbox[1:], true
	do(func() {
		s.busy = false
		s.next()
	})
}

func (s *session) run(commands []*fsm.Command, done func()) {
	if len(commands) == 0 {
		done()
		return
	}
	s.worker.propose(commands[0], func(fsm.Reply) { s.run(commands[1:], done) })
}

// report sends the home everything that has ended since the last call.
func (s *session) report() {
	if s.book == nil || s.closed {
		return
	}
	snap := s.worker.snap()
	for _, p := range s.book.Rejections(snap) {
		s.unprepared(p)
	}
	for _, run := range s.book.Runs() {
		if x := s.book.Ended(snap, run); x != nil {
			s.worker.checkCopied(x)
			s.up(func() { s.commit(x) })
		}
	}
	for _, run := range slices.Sorted(maps.Keys(s.reaped)) {
		if s.reaped[run] && snap.Run(run) == nil && snap.Tombstone(run) == nil {
			delete(s.reaped, run)
			s.up(func() { delete(s.stored, run) })
		}
	}
}

func (s *session) commit(x *wire.Results) {
	s.home.propose(fsm.NewCommand(&fsm.CommitPartitions{Results: []*wire.Results{x}}),
		func(r fsm.Reply) {
			a := r.Answers[0]
			s.home.core.Answered(s.node, a)
			for _, v := range a.Verdict {
				if v == byte(wire.Verdict_VERDICT_COMMITTED) {
					s.w.out.Commits++
				}
			}
			s.down(func() { s.handle(s.book.HandleVerdicts(s.worker.snap(), a)) })
		})
}

// up delivers f at the home.
func (s *session) up(f func()) {
	s.lastUp = max(s.lastUp, s.w.now+s.w.latency())
	s.w.after(s.lastUp-s.w.now, func() {
		if !s.closed && s.home.alive && !s.w.cut[pair(s.worker.name, s.home.name)] {
			s.w.touch(s)
			f()
		}
	})
}

// down delivers f at the worker.
func (s *session) down(f func()) {
	s.lastDown = max(s.lastDown, s.w.now+s.w.latency())
	s.w.after(s.lastDown-s.w.now, func() {
		if !s.closed && s.worker.alive && !s.w.cut[pair(s.worker.name, s.home.name)] {
			s.w.touch(s)
			f()
		}
	})
}

func (w *world) latency() int64 { return w.between(5, 120) }

// touch records that two regions have reached each other, in whichever direction: neither is silent.
func (w *world) touch(s *session) {
	w.contact[pair(s.worker.name, s.home.name)] = w.now
	for _, x := range [][2]*leader{{s.worker, s.home}, {s.home, s.worker}} {
		if _, away := x[0].disconnectedAt[x[1].name]; away {
			x[0].disconnectedAt[x[1].name] = w.now
		}
	}
}

// end ends a session. Messages in transit are lost.
func (s *session) end() {
	if s.closed {
		return
	}
	s.closed = true
	for name, x := range s.worker.homes {
		if x == s {
			delete(s.worker.homes, name)
		}
	}
	if s.home != nil && s.home.workers[s.worker.name] == s {
		delete(s.home.workers, s.worker.name)
		s.home.disconnectedAt[s.worker.name] = s.w.now
		s.home.core.Closed(s.node, s.number)
	}
	s.open = false
}

// drop ends the sessions with a region that was cut off.
func (r *region) drop(other string) {
	if r.leader == nil {
		return
	}
	for _, s := range []*session{r.leader.workers[other], r.leader.homes[other]} {
		if s != nil {
			s.end()
		}
	}
}

func sortedNames(m map[string]*session) []string { return slices.Sorted(maps.Keys(m)) }
