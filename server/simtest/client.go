package simtest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	slots       = 3
	heartbeatMs = 700
	resendMs    = 2_500 // an unanswered result is sent again after this time
)

// execution identifies an attempt.
type execution struct {
	run       string
	kind      wire.Kind
	partition uint32
	attempt   uint32
}

// result is an ended execution. It is durable, and kept until the leader answers it.
type result struct {
	execution
	outcome sheaf.Outcome
	kind    sheaf.FailureKind
	code    int32
	digest  [32]byte
	sentMs  int64 // on this stream; 0 means not sent yet
	// A holder has the results of transient clients until it crashes.
	executor *client
	written  bool // by this push
}

// client is a model of a node's agent that follows the protocol.
type client struct {
	w         *world
	id        sheaf.NodeID
	transient *sheaf.NodeTransient

	// Survives a crash.
	results     []result
	outputs     map[execution]bool // files of attempts that succeeded
	lostOutputs map[execution]bool // files lost with a broken disk
	isCopy      map[execution]bool // fetched from another client
	isFull      bool
	destroyedMs int64              // when its disk was last replaced
	seen        map[execution]bool // every execution ever assigned here: none may come twice

	// Lost in a crash.
	alive        bool
	boot         int
	session      uint64
	stream       *stream
	welcomed     bool
	queue        []execution
	running      []execution
	partitioned  bool   // disconnected from the network
	registration uint64 // number of the latest registration
	publishing   map[execution]bool
	unsynced     map[execution]bool // of outputs
	pushed       map[string]uint32  // the latest generation of each run that it has a push of
}

func newClient(w *world, i int) *client {
	return &client{w: w, id: sheaf.NodeID(fmt.Sprintf("node%d", i)), alive: true, boot: 1, outputs: map[execution]bool{},
		lostOutputs: map[execution]bool{}, seen: map[execution]bool{}, publishing: map[execution]bool{},
		isCopy: map[execution]bool{}, unsynced: map[execution]bool{}, pushed: map[string]uint32{}}
}

func (c *client) bootID() string { return fmt.Sprintf("%s-%d", c.id, c.boot) }

// connect registers or, if there is a session, opens a stream for it.
func (c *client) connect() {
	if !c.alive || c.stream != nil {
		return
	}
	c.later(c.w.between(150, 600), c.connect) // in case this attempt fails
	if c.session > 0 && c.w.chance(2) {
		c.hello()
		return
	}
	c.register()
}

// later schedules f, unless the client restarts before.
func (c *client) later(d int64, f func()) {
	boot := c.boot
	c.w.after(d, func() {
		if c.alive && c.boot == boot {
			f()
		}
	})
}

func (c *client) register() {
	c.registration++
	registration := c.registration
	var attributes map[string]string
	if c.w.hasCopies() {
		attributes = map[string]string{level.Attribute: fmt.Sprint(c.w.maxLevel)}
	}
	node, err := json.Marshal(sheaf.Node{ID: c.id, Name: string(c.id), Region: "here", Datacenter: "d", Address: "127.0.0.1:1",
		Transient: c.transient, Attributes: attributes,
		Resources: sheaf.Resources{CPU: 4000, Memory: 4 << 30, Disk: 4 << 30, Pids: 1000},
		Drivers:   []sheaf.NodeDriver{{Name: "mock", Healthy: true}}})
	if err != nil {
		panic(err)
	}
	boot := c.bootID()
	c.w.call(c, func(l *leader) {
		l.propose(fsm.NewCommand(&fsm.RegisterNode{NodeJson: node, BootId: boot}),
			func(r fsm.Reply) {
				c.w.respond(c, func() {
					if c.registration == registration && c.stream == nil && r.Session > c.session {
						c.session = r.Session
						c.hello()
					}
				})
			})
	})
}

// hello opens a stream and lists the client's executions.
func (c *client) hello() {
	l := c.w.leader
	if l == nil || c.partitioned || c.stream != nil {
		return
	}
	s := &stream{w: c.w, open: true, leader: l, client: c, node: c.id, session: c.session}
	c.stream, c.welcomed = s, false
	for i := range c.results {
		c.results[i].sentMs = 0
	}
	var finished []execution
	for _, r := range c.results {
		if r.executor == nil {
			finished = append(finished, r.execution)
		}
	}
	h := &wire.Hello{Node: string(c.id), Session: c.session, BootId: c.bootID(),
		Queued: toColumns(c.queue), Executing: toColumns(c.running), Finished: toColumns(finished)}
	s.up(func(l *leader) { l.hello(s, h) })
	c.flush()
	c.reportSpace()
	c.heartbeat(s)
}

func (c *client) heartbeat(s *stream) {
	if c.stream != s {
		return
	}
	s.up(func(*leader) {})
	c.flush()
	c.later(heartbeatMs, func() { c.heartbeat(s) })
}

func (c *client) disconnected() {
	c.stream = nil
	c.later(c.w.between(10, 400), c.connect)
}

// welcome ends invalid executions and allows queued ones to start.
func (c *client) welcome(kill, start []*wire.Executions) {
	for _, e := range kill {
		c.kill(e)
	}
	ok := map[execution]bool{}
	for _, e := range start {
		each(e, func(x execution) { ok[x] = true })
	}
	for _, x := range c.queue {
		if !ok[x] {
			c.w.fail("%s got neither a start nor a kill for %v", c.id, x)
		}
	}
	c.welcomed = true
	c.startQueued()
}

func (c *client) assign(e *wire.Executions) {
	each(e, func(x execution) {
		if c.seen[x] {
			c.w.fail("%v was sent to %s twice", x, c.id)
		}
		c.seen[x] = true
		c.queue = append(c.queue, x)
	})
	c.startQueued()
}

// kill ends executions and forgets them. Ended ones wait for their verdict.
func (c *client) kill(e *wire.Executions) {
	each(e, func(x execution) {
		c.queue = without(c.queue, x)
		if r := c.stopped(x); r.digest != [32]byte{} {
			c.end(x, r)
		}
		c.running = without(c.running, x)
	})
	c.startQueued()
}

// retract drops queued executions, last first, and reports them.
func (c *client) retract(t *wire.TakeBack) {
	var dropped []execution
	for i := len(c.queue) - 1; i >= 0 && uint32(len(dropped)) < t.Most; i-- {
		if x := c.queue[i]; x.run == t.Run && x.kind == wire.Kind_KIND_PARTITION {
			dropped = append(dropped, x)
			c.queue = slices.Delete(c.queue, i, i+1)
		}
	}
	list := &wire.Executions{Run: t.Run, Generation: t.Generation}
	for _, e := range toColumns(dropped) {
		list = e
	}
	c.w.out.Retracted += len(dropped)
	s := c.stream
	s.up(func(l *leader) {
		for _, r := range l.core.Retracted(s.node, &wire.TakenBack{Id: t.Id, Dropped: list}) {
			l.propose(fsm.NewCommand(r), nil)
		}
	})
}

// toColumns returns executions as columns, in one message for each run and kind.
func toColumns(list []execution) []*wire.Executions {
	list = slices.Clone(list)
	sortExecutions(list)
	var out []*wire.Executions
	for i, x := range list {
		if i == 0 || list[i-1].run != x.run || list[i-1].kind != x.kind {
			out = append(out, &wire.Executions{Run: x.run, Kind: x.kind})
		}
		state.AppendExecution(out[len(out)-1], int(x.partition), x.attempt)
	}
	return out
}

func sortExecutions(list []execution) {
	slices.SortFunc(list, func(a, b execution) int {
		return cmp.Or(cmp.Compare(a.run, b.run), cmp.Compare(a.kind, b.kind), cmp.Compare(a.partition, b.partition),
			cmp.Compare(a.attempt, b.attempt))
	})
}

func each(e *wire.Executions, f func(execution)) {
	for i, first := range e.First {
		for p := range e.Count[i] {
			f(execution{e.Run, e.Kind, first + p, e.Attempt[i]})
		}
	}
}

func without(list []execution, x execution) []execution {
	return slices.DeleteFunc(list, func(y execution) bool { return x == y })
}
