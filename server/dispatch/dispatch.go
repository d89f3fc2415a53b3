// Package dispatch holds the leader's state of the node sessions, without their streams: the executions queued for each node, those
// delivered to each start of a client, and the work being retracted. It also reconciles both sides when a stream begins. It has no clock
// and no network; package rpc provides them. A Core lives for one term and belongs to one goroutine at a time.
//
// An attempt is never sent twice: it leaves the queue when it is sent, and from then on only the client reports its outcome.
package dispatch

import (
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Core is the state of one term.
type Core struct {
	nodes   map[sheaf.NodeID]*nodeState
	streams uint64 // started in this term
}

// New returns an empty Core for a new term.
func New() *Core { return &Core{nodes: map[sheaf.NodeID]*nodeState{}} }

// nodeState is the state of one node.
type nodeState struct {
	id             sheaf.NodeID
	open           bool // a stream is open, under session
	session        uint64
	stream         uint64             // number of the latest stream in this term
	queue          []*wire.Executions // placed in this term and never sent, in order
	queued         int                // executions in queue
	sent           map[string]*sentRun
	retractions    map[string]uint64         // ID of the outstanding request on this stream, by run
	postponed      map[string]*wire.TakeBack // the last request that had to wait for that one, by run
	lastRetraction uint64
}

// sentRun holds the executions of one run that were delivered to the node and have no result yet.
type sentRun struct {
	items map[item]struct{}
	// generation of the run when items were last compared with it
	generation uint32
	backups    bool
}

// item is an execution of a run.
type item struct {
	kind      wire.Kind
	partition uint32
	attempt   uint32
}

func (c *Core) nodeState(id sheaf.NodeID) *nodeState {
	b := c.nodes[id]
	if b == nil {
		b = &nodeState{id: id, sent: map[string]*sentRun{}, retractions: map[string]uint64{},
			postponed: map[string]*wire.TakeBack{}}
		c.nodes[id] = b
	}
	return b
}

// Placed queues the executions that a plan placed on a node. Call it for each fsm.PlacementResult with Executions, in log order.
func (c *Core) Placed(node sheaf.NodeID, e *wire.Executions) {
	b := c.nodeState(node)
	b.queue = append(b.queue, e)
	b.queued += count(e)
}

// Closed ends a stream of the node, if it is still the open one: an older stream may end after its successor has
// begun.
func (c *Core) Closed(node sheaf.NodeID, stream uint64) {
	if b := c.nodes[node]; b != nil && b.stream == stream {
		b.open = false
	}
}

// Outdated reports whether the node's open stream belongs to an older session than the registered one, because a
// repeated or late registration started a new one. The caller must close the stream; otherwise its results are
// answered "resend" forever.
func (c *Core) Outdated(node sheaf.NodeID, snap *state.Snapshot) bool {
	b, n := c.nodes[node], snap.Node(node)
	return b != nil && b.open && (n == nil || n.Session != b.session)
}

// Lost forgets a node that was declared lost: none of its executions are valid anymore.
func (c *Core) Lost(node sheaf.NodeID) { delete(c.nodes, node) }

// Waiting returns the number of executions that wait to be sent to a node.
func (c *Core) Waiting(node sheaf.NodeID) int {
	if b := c.nodes[node]; b != nil {
		return b.queued
	}
	return 0
}

// Delivered returns the number of executions that a node is known to have.
func (c *Core) Delivered(node sheaf.NodeID) int {
	n := 0
	if b := c.nodes[node]; b != nil {
		for _, s := range b.sent {
			n += len(s.items)
		}
	}
	return n
}

// Next takes at most limit executions from the node's queue, to be sent as Assign, and counts them as delivered. It
// skips executions that are no longer valid in snap. It returns nil if the node has no open stream, or one of an older
// session. snap must be newer than every plan passed to Placed.
func (c *Core) Next(node sheaf.NodeID, limit int, snap *state.Snapshot) []*wire.Executions {
	b := c.nodes[node]
	n := snap.Node(node)
	if b == nil || !b.open || n == nil || n.Session != b.session {
		return nil
	}
	var out []*wire.Executions
	for len(b.queue) > 0 && limit > 0 {
		e := b.queue[0]
		b.queue = b.queue[1:]
		head, rest := splitAt(e, limit)
		if rest != nil {
			b.queue = append([]*wire.Executions{rest}, b.queue...)
		}
		b.queued -= count(head)
		r := snap.Run(sheaf.RunID(head.Run))
		if r == nil {
			continue
		}
		valid := emptyLike(head)
		each(head, func(x item) {
			if snap.Valid(r, x.kind, int(x.partition), x.attempt, n.Number) {
				state.AppendExecution(valid, int(x.partition), x.attempt)
				b.addSent(head.Run, x)
			}
		})
		if len(valid.First) > 0 {
			if r.Backups > 0 {
				b.sent[head.Run].backups = true
			}
			limit -= count(valid)
			out = append(out, valid)
		}
	}
	return out
}

// Withdraw removes up to limit executions of a run from the node's queue, the last placed first. The returned commands free them. The
// client is not involved.
func (c *Core) Withdraw(node sheaf.NodeID, run sheaf.RunID, session uint64, limit int) []*fsm.Release {
	b := c.nodes[node]
	if b == nil {
		return nil
	}
	var free []*wire.Executions
	for i := len(b.queue) - 1; i >= 0 && limit > 0; i-- {
		e := b.queue[i]
		if e.Run != string(run) || e.Kind != wire.Kind_KIND_PARTITION {
			continue
		}
		keep, withdrawn := splitAt(e, max(count(e)-limit, 0))
		if withdrawn == nil {
			continue
		}
		if count(keep) == 0 {
			b.queue = append(b.queue[:i:i], b.queue[i+1:]...)
		} else {
			b.queue[i] = keep
		}
		limit -= count(withdrawn)
		b.queued -= count(withdrawn)
		free = append(free, withdrawn)
	}
	return buildReleases(node, session, free, nil, false)
}

// Retract returns a request for the node to drop up to limit queued executions of a run. It returns nil if the node has no open stream, or
// has not responded to an earlier request for the run; see [Core.Postponed].
func (c *Core) Retract(node sheaf.NodeID, run sheaf.RunID, generation uint32, limit uint32) *wire.TakeBack {
	b := c.nodes[node]
	if b == nil || !b.open || limit == 0 {
		return nil
	}
	if b.retractions[string(run)] != 0 {
		b.postponed[string(run)] = &wire.TakeBack{Generation: generation, Most: limit}
		return nil
	}
	delete(b.postponed, string(run))
	b.lastRetraction++
	b.retractions[string(run)] = b.lastRetraction
	return &wire.TakeBack{Id: b.lastRetraction, Run: string(run), Generation: generation, Most: limit}
}

// Retracted handles the client's response to a retraction. The returned commands free the executions that the client dropped. There are
// none if it dropped none, or if it responds to a request of another stream. A client that is stopping returns its queue unsolicited, with
// ID 0.
func (c *Core) Retracted(node sheaf.NodeID, t *wire.TakenBack) []*fsm.Release {
	b := c.nodes[node]
	if b == nil || !b.open || t.Dropped == nil || t.Id != 0 && b.retractions[t.Dropped.Run] != t.Id {
		return nil
	}
	if t.Id != 0 {
		delete(b.retractions, t.Dropped.Run)
	}
	each(t.Dropped, func(x item) { b.removeSent(t.Dropped.Run, x) })
	if count(t.Dropped) == 0 {
		return nil
	}
	return buildReleases(node, b.session, []*wire.Executions{t.Dropped}, nil, false)
}

// Postponed returns what is left of the request that has waited for a response, or nil. The earlier request may have reached the node
// before the work did. Call it after Retracted.
func (c *Core) Postponed(node sheaf.NodeID, response *wire.TakenBack) *wire.TakeBack {
	b, run := c.nodes[node], response.GetDropped().GetRun()
	if b == nil || b.postponed[run] == nil || b.retractions[run] != 0 {
		return nil
	}
	request := b.postponed[run]
	delete(b.postponed, run)
	return c.Retract(node, sheaf.RunID(run), request.Generation, request.Most-min(request.Most, uint32(count(response.Dropped))))
}

// Answered records that the client has received the verdicts on its results. These executions are no longer at the
// node, except for results that it must send or push again.
func (c *Core) Answered(node sheaf.NodeID, a *wire.Answers) {
	b := c.nodes[node]
	if b == nil {
		return
	}
	for i, v := range a.Verdict {
		if v != byte(wire.Verdict_VERDICT_RESEND) && v != byte(wire.Verdict_VERDICT_PUSH) && v != byte(wire.Verdict_VERDICT_UNKNOWN) {
			b.removeSent(a.Run, item{a.Kind, a.Partition[i], a.Attempt[i]})
		}
	}
}

// addSent adds x to the executions at the node.
func (b *nodeState) addSent(run string, x item) {
	s := b.sent[run]
	if s == nil {
		s = &sentRun{items: map[item]struct{}{}}
		b.sent[run] = s
	}
	s.items[x] = struct{}{}
}

func (b *nodeState) removeSent(run string, x item) bool {
	s := b.sent[run]
	if s == nil {
		return false
	}
	_, found := s.items[x]
	delete(s.items, x)
	if len(s.items) == 0 {
		delete(b.sent, run)
	}
	return found
}

// staleSessionError returns the error for a Hello of an outdated session.
func staleSessionError(h *wire.Hello, current uint64) error {
	return sheaf.Conflict.Errorf("session %d of node %s is outdated: session %d is registered", h.Session, h.Node, current).
		WithHint("register again")
}
