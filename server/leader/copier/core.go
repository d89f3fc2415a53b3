// Package copier keeps two copies of what runs have stored. It also empties the nodes that are drained, and relieves full disks. A [Core]
// decides, without a clock or a network, and a [Copier] carries that out. DESIGN.md has the rules.
package copier

import (
	"maps"
	"math"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Cluster is what the leader knows beyond the log.
type Cluster interface {
	// Condition says whether a ready node can be asked for a copy now. If not, problem completes a sentence about it, or is "" if that is
	// about to pass.
	Condition(*state.Node) (isUsable bool, problem string)
	// HeardMs returns the cluster time of a node's last heartbeat.
	HeardMs(sheaf.NodeID) int64
	// NeededRuns returns a function that reports whether standing jobs need a finished run.
	NeededRuns(*state.Snapshot) func(*state.Run) bool
}

// Core holds the copies that are under way, and what was learned from earlier ones. It is not safe for concurrent use. All times are
// cluster time in milliseconds.
type Core struct {
	cluster Cluster
	graceMs int64
	// OnCopied, if set, is called with the bytes that a node has received for a purpose.
	OnCopied func(purpose string, bytes uint64)

	nodes    nodeTable
	traffic  map[sheaf.NodeID]*traffic
	links    map[link]*failure
	pressure map[sheaf.NodeID]*diskPressure

	runs       map[sheaf.RunID]*runWork
	active     map[sheaf.RunID]bool // have changed since their last visit, or need more of them
	backlog    backlog
	batches    map[uint64]*batch
	lastID     uint64
	steps      []*Step // for the next plan
	repairRate rate
}

// runWork is what the core knows about a run. Few runs have any.
type runWork struct {
	busy       map[int]*batch // by partition, until the log has the outcome
	batches    int
	unreadable map[attempt]*failure
	tooLarge   map[sheaf.NodeID]*failure
	steps      map[sheaf.NodeID]bool // open ones, by the node that loses copies; "" for a verdict
	seal       *seal
	waiters    int
	servedMs   int64
	rate       rate
}

// attempt names an attempt at a partition, or a merged manifest.
type attempt struct {
	partition int
	number    uint32
}

// Plan is what to do next.
type Plan struct {
	Orders   []Order
	Steps    []*Step
	Relieved []sheaf.NodeID // their work waits for space that is being freed
	NextMs   int64          // when to plan again without an event; 0 for never
}

// Order is a message for a node. If it cannot be sent, call [Core.Disconnected].
type Order struct {
	To, From *state.Node
	Fetch    *wire.Fetch
}

// Step is a change of the log or of a disk. First the nodes of Checks must confirm what they have, then the Command, if any, is applied.
// Call [Core.Finished] in any case.
type Step struct {
	Run     sheaf.RunID
	Checks  map[sheaf.NodeID][]*wire.Expected
	Command fsm.Body

	batch *batch
	node  sheaf.NodeID
	shed  *wire.Shed
}

// NewCore returns the core of a term. graceMs is how long a holder may be down until it is replaced. Its requests have the numbers after
// firstID, which must be far from those of earlier terms.
func NewCore(cluster Cluster, graceMs int64, firstID uint64) *Core {
	return &Core{
		cluster: cluster, graceMs: graceMs, lastID: firstID, traffic: map[sheaf.NodeID]*traffic{}, links: map[link]*failure{},
		pressure: map[sheaf.NodeID]*diskPressure{}, runs: map[sheaf.RunID]*runWork{}, active: map[sheaf.RunID]bool{},
		batches: map[uint64]*batch{}, backlog: backlog{sinceMs: map[sheaf.RunID]int64{}},
	}
}

// RunChanged records that a run has changed, or was deleted.
func (c *Core) RunChanged(id sheaf.RunID) { c.active[id] = true }

// NodesChanged records that nodes or their conditions may have changed.
func (c *Core) NodesChanged() { c.nodes.untilMs = 0 }

// Disconnected forgets the requests to a node whose session has ended, since their replies are lost.
func (c *Core) Disconnected(node sheaf.NodeID) {
	c.NodesChanged()
	for _, b := range c.batches {
		if b.to == node {
			c.vacate(b)
			c.release(b)
		}
	}
}

// Finished ends a step. isConfirmed means that its checks have passed, and that snap has everything which was proposed before. If it
// returns a message, send that to the node before the orders of the next plan.
func (c *Core) Finished(snap *state.Snapshot, s *Step, isConfirmed bool, nowMs int64) (sheaf.NodeID, *wire.Shed) {
	c.active[s.Run] = true
	if s.batch != nil {
		c.release(s.batch)
		return "", nil
	}
	delete(c.work(s.Run).steps, s.node)
	if !isConfirmed {
		c.trafficOf(s.node).keepsUntilMs = nowMs + checkDelayMs
	}
	if x := c.pressure[s.node]; x != nil {
		x.nextMs = 0
	}
	if s.shed == nil || !isConfirmed {
		return "", nil
	}
	if !s.shed.Whole {
		*c.trafficOf(s.node).rejection(forRepair) = block{obstacle{sheaf.CopyFull, nodeName(snap, s.node) + " is full"}, nowMs + refillMs}
	}
	return s.node, c.confirmShed(snap, s)
}

// IsIdle reports whether the region makes no copies and moves nothing, so that only [Core.NodesChanged] matters.
func (c *Core) IsIdle() bool {
	return len(c.nodes.lasting) < 2 && len(c.active)+len(c.runs) == 0
}

func (c *Core) work(id sheaf.RunID) *runWork {
	w := c.runs[id]
	if w == nil {
		w = &runWork{busy: map[int]*batch{}, unreadable: map[attempt]*failure{}, tooLarge: map[sheaf.NodeID]*failure{},
			steps: map[sheaf.NodeID]bool{}}
		c.runs[id] = w
	}
	return w
}

// peek is like work, for reading.
func (c *Core) peek(id sheaf.RunID) *runWork {
	if w := c.runs[id]; w != nil {
		return w
	}
	return &noWork
}

var noWork runWork

// forget drops what is known about a run that needs nothing, unless something of it is open.
func (c *Core) forget(id sheaf.RunID) {
	if w := c.peek(id); w.batches+len(w.steps)+w.waiters == 0 {
		delete(c.runs, id)
	}
}

// forgetNodes drops what is known about the nodes that are not in the table. Failures count only within their sessions.
func (c *Core) forgetNodes(snap *state.Snapshot) {
	maps.DeleteFunc(c.traffic, func(id sheaf.NodeID, t *traffic) bool { return snap.Node(id) == nil && t.in.all+t.out.all == 0 })
	maps.DeleteFunc(c.links, func(l link, f *failure) bool {
		from, to := snap.Node(l.from), snap.Node(l.to)
		return from == nil || to == nil || f.sessions != from.Session+to.Session
	})
}

// rate estimates recent bytes per second.
type rate struct {
	bytes float64
	atMs  int64
}

// rateWindowMs is the time after which bytes count 1/e.
const rateWindowMs = 4000

func (r *rate) add(bytes uint64, nowMs int64) {
	r.bytes, r.atMs = r.decayed(nowMs)+float64(bytes), nowMs
}

func (r *rate) decayed(nowMs int64) float64 {
	return r.bytes * math.Exp(float64(min(r.atMs-nowMs, 0))/rateWindowMs)
}

func (r *rate) perSecond(nowMs int64) float64 {
	return math.Round(r.decayed(nowMs) * 1000 / rateWindowMs)
}
