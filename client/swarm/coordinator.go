package swarm

import (
	"context"
	"crypto/sha256"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxMembers limits a swarm, whose planning takes quadratic time. Further readers of the file form another one.
	maxMembers = 100
	// checkInterval is how often a swarm without reports is checked for late transfers.
	checkInterval = 500 * time.Millisecond
)

// Coordinator leads the swarms of the files that a node stores. Its zero value is ready to use.
type Coordinator struct {
	mu     sync.Mutex
	groups map[fileID][]*group
	active atomic.Int32 // the groups with transfers
}

// fileID identifies a file. Its run keeps the namespaces apart.
type fileID struct {
	run, key string
	blocks   uint32
}

// group is a swarm and the streams to its members.
type group struct {
	size   int           // guarded by Coordinator.mu
	active *atomic.Int32 // that of the Coordinator

	mu       sync.Mutex
	plan     *plan
	outboxes map[*member]outbox
	planned  time.Time
	isActive bool
}

// outbox has the orders that a member is yet to be sent.
type outbox struct {
	orders     chan *wire.SwarmOrder
	disconnect func()
}

// Serve leads one reader until it leaves. The caller has received the first message, and authorized the reader for its run.
func (c *Coordinator) Serve(ctx context.Context, reader sheaf.NodeID, file *wire.SwarmFile, stream wire.Nodes_SwarmServer) error {
	if file.GetBlocks() > maxBlocks || len(file.GetKey()) != sha256.Size {
		return sheaf.Invalid.New("the description of the file is malformed")
	}
	if err := stream.Send(&wire.SwarmOrder{}); err != nil {
		return err
	}
	req, err := stream.Recv()
	if err != nil {
		return err
	}
	id := fileID{file.GetRun(), string(file.GetKey()), file.GetBlocks()}
	g := c.enter(id)
	defer c.exit(id, g)
	return g.serve(ctx, reader, req.GetJoin(), stream)
}

func (c *Coordinator) enter(id fileID) *group {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, g := range c.groups[id] {
		if g.size < maxMembers {
			g.size++
			return g
		}
	}
	if c.groups == nil {
		c.groups = map[fileID][]*group{}
	}
	g := &group{size: 1, active: &c.active, plan: newPlan(int(id.blocks)), outboxes: map[*member]outbox{}}
	c.groups[id] = append(c.groups[id], g)
	return g
}

func (c *Coordinator) exit(id fileID, g *group) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g.size--
	c.groups[id] = slices.DeleteFunc(c.groups[id], func(g *group) bool { return g.size == 0 })
	if len(c.groups[id]) == 0 {
		delete(c.groups, id)
	}
}

func (g *group) serve(ctx context.Context, reader sheaf.NodeID, join *wire.SwarmJoin, stream wire.Nodes_SwarmServer) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var stored blockSet
	for _, b := range join.GetStored() {
		if b >= maxBlocks {
			return sheaf.Invalid.Errorf("no file has a block %d", b)
		}
		stored.add(int(b))
	}
	var m *member
	out := outbox{make(chan *wire.SwarmOrder, maxDownloads), cancel}
	g.update(func() {
		m = g.plan.join(reader, stored, time.Duration(join.GetRoundTripUs())*time.Microsecond)
		g.outboxes[m] = out
	})
	defer g.update(func() {
		g.plan.leave(m)
		delete(g.outboxes, m)
	})
	go func() { // it ends with the call
		defer cancel()
		for {
			req, err := stream.Recv()
			if err != nil || req.GetDone() == nil {
				return
			}
			g.update(func() { g.plan.finish(m, int(req.GetDone().GetFirst()), req.GetDone().GetFailed(), time.Now()) })
		}
	}()
	ticker := time.NewTicker(checkInterval)
	defer ticker.Stop()
	for {
		select {
		case order := <-out.orders:
			if err := stream.Send(order); err != nil {
				return err
			}
		case <-ticker.C:
			g.check()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// update changes the plan, and orders the transfers that it allows then.
func (g *group) update(change func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	change()
	g.dispatch()
}

// check replaces late transfers. Every member's call asks for that, and one is enough.
func (g *group) check() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if time.Since(g.planned) > checkInterval/2 {
		g.dispatch()
	}
}

func (g *group) dispatch() {
	g.planned = time.Now()
	g.plan.swarms = int(g.active.Load())
	defer g.countActivity()
	for _, t := range g.plan.schedule(g.planned) {
		order := &wire.SwarmOrder{
			First: uint32(t.first), Count: uint32(t.count), Peer: string(t.from.node), TimeoutMs: t.timeout.Milliseconds(),
		}
		select {
		case g.outboxes[t.to].orders <- order:
		default: // it has reported the end of orders that it was never sent
			g.outboxes[t.to].disconnect()
		}
	}
}

func (g *group) countActivity() {
	wasActive := g.isActive
	g.isActive = slices.ContainsFunc(g.plan.members, func(m *member) bool { return len(m.downloads) > 0 })
	if g.isActive && !wasActive {
		g.active.Add(1)
	} else if wasActive && !g.isActive {
		g.active.Add(-1)
	}
}
