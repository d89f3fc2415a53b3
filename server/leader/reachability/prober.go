// Package reachability finds clients that accept no connections, as behind a firewall or NAT. Such a client can register and run tasks,
// but nobody can read its outputs.
package reachability

import (
	"context"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// probeTimeout limits the wait for a firewall that drops packets.
	probeTimeout = 3 * time.Second
	// The delay after a failed probe doubles from minBackoff to maxBackoff.
	minBackoff = 100 * time.Millisecond
	maxBackoff = 10 * time.Second
)

// Status is what is known about a node. The zero value means that its first probe has not ended.
type Status struct {
	IsReachable bool   // it has answered at its present address, and is not probed again without a reason
	Problem     string // why its latest probe has failed, with the remedy
}

// Prober dials each lasting client until it answers.
type Prober struct {
	control.Loop
	dial     func(sheaf.NodeID) (wire.NodesClient, error)
	onChange func()

	mu      sync.Mutex
	targets map[sheaf.NodeID]*target
	queued  []*target
}

// target is a node at one address.
type target struct {
	node    sheaf.NodeID
	address string
	status  Status
	// isInDoubt means that it has not answered since Recheck. Until a probe has ended, its status is the earlier one.
	isInDoubt bool
}

// NewProber returns the prober of a term. It calls onChange when the status of a node has changed.
func NewProber(env control.Env, dial func(sheaf.NodeID) (wire.NodesClient, error), onChange func()) *Prober {
	return &Prober{Loop: control.NewLoop(env), dial: dial, onChange: onChange, targets: map[sheaf.NodeID]*target{}}
}

// Watch begins to probe a node, unless that has begun at its present address.
func (p *Prober) Watch(id sheaf.NodeID) {
	n := p.Snapshot().Node(id)
	if n == nil || n.Transient != nil || n.Remote != "" {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if t := p.targets[id]; t == nil || t.address != n.Address {
		p.targets[id] = &target{node: id, address: n.Address}
		p.queued = append(p.queued, p.targets[id])
		p.Wake()
	}
}

// Recheck probes a node again that has answered before: its machine may have got another address. If it is in doubt already, only a new
// session starts the probes over.
func (p *Prober) Recheck(id sheaf.NodeID, isNewSession bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t := p.targets[id]; t != nil && (t.isInDoubt && isNewSession || !t.isInDoubt && t.status.IsReachable) {
		p.targets[id] = &target{node: id, address: t.address, status: t.status, isInDoubt: true}
		p.queued = append(p.queued, p.targets[id])
		p.Wake()
	}
}

// Reached records a node's report that a server has connected to it. That may have been an earlier leader.
func (p *Prober) Reached(id sheaf.NodeID) {
	p.mu.Lock()
	t := p.targets[id]
	isNews := t != nil && !t.isInDoubt
	p.mu.Unlock()
	if isNews {
		p.record(t, Status{IsReachable: true})
	}
}

// Status returns what is known about a node. Transient clients and regions are reached over their own connections.
func (p *Prober) Status(n *sheaf.Node) Status {
	if n.Transient != nil || sheaf.IsRegionNode(n.ID) {
		return Status{IsReachable: true}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if t := p.targets[n.ID]; t != nil && t.address == n.Address {
		return t.status
	}
	return Status{}
}

// Run probes until ctx is done.
func (p *Prober) Run(ctx context.Context) error {
	var probes sync.WaitGroup
	defer probes.Wait()
	for control.Await(ctx, 0, p.Woken(), nil) == nil {
		p.mu.Lock()
		for _, t := range p.queued {
			probes.Go(func() { p.probeLoop(ctx, t) })
		}
		p.queued = nil
		p.mu.Unlock()
	}
	return ctx.Err()
}

func (p *Prober) probeLoop(ctx context.Context, t *target) {
	for retry := 0; p.isWanted(t); retry++ {
		err := p.probe(ctx, t.node)
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			p.record(t, Status{IsReachable: true})
			return
		}
		if retry == 0 {
			p.Logger.Warn("cannot connect to a node", "node", t.node, "address", t.address, "error", err)
		}
		p.record(t, Status{Problem: fmt.Sprintf("the servers cannot connect to it at %s: open that TCP port, "+
			"or run `agent pool join` there, which needs none", t.address)})
		_ = wait.Sleep(ctx, wait.Backoff(minBackoff, maxBackoff, retry)) // the next probe notices the end
		p.forgetIfDown(t)
	}
}

// probe succeeds if the node responds at all: the oldest clients do not have the method.
func (p *Prober) probe(ctx context.Context, node sheaf.NodeID) error {
	client, err := p.dial(node)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	_, err = client.Space(ctx, &wire.SpaceRequest{})
	if code := status.Code(err); code == codes.Unavailable || code == codes.DeadlineExceeded || code == codes.Canceled {
		return err
	}
	return nil
}

func (p *Prober) isWanted(t *target) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.targets[t.node] == t && (t.isInDoubt || !t.status.IsReachable)
}

// forgetIfDown ends the probes of a node that is lost. They begin again when it returns.
func (p *Prober) forgetIfDown(t *target) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n := p.Snapshot().Node(t.node); p.targets[t.node] == t && (n == nil || n.Status == sheaf.NodeDown) {
		delete(p.targets, t.node)
	}
}

func (p *Prober) record(t *target, s Status) {
	p.mu.Lock()
	hasChanged := (t.isInDoubt || !t.status.IsReachable) && t.status != s
	if hasChanged {
		t.status = s
	}
	t.isInDoubt = t.isInDoubt && !s.IsReachable
	p.mu.Unlock()
	if hasChanged {
		p.onChange()
	}
}
