// Package rpc implements the gRPC service that clients use: registration, the session that carries assignments to the client and results
// back, and the streams of manifests and outputs. Its sessions wrap package dispatch: they own the goroutines, the buffers and the order of
// messages, and make no decisions. A Hub has the sessions of one term, and ends them with the term.
package rpc

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/internal/network/datatoken"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/dispatch"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Observer receives the reports of clients. Its methods must return quickly, and may be called concurrently.
type Observer interface {
	// Started reports that executions have begun on a node.
	Started(node sheaf.NodeID, e *wire.Executions)
	// Ended reports results and the verdicts on them.
	Ended(r *wire.Results, a *wire.Answers)
	// Heartbeat reports a node's own measurement of its rate and capacity.
	Heartbeat(node sheaf.NodeID, p *wire.Pulse)
	// Connected reports that a node's session has begun or ended.
	Connected(node sheaf.NodeID, connected bool)
	// Fetched reports the outputs that a node has copied on request.
	Fetched(node sheaf.NodeID, f *wire.Fetched)
	// OutputsMissing reports committed outputs that a node no longer has.
	OutputsMissing(node sheaf.NodeID, l *wire.Lacking)
	// Deleted reports that a node has deleted all data of deleted runs.
	Deleted(node sheaf.NodeID, runs []string)
	// DiskPressure reports that a node's disk is too full, and how much of it runs use.
	DiskPressure(node sheaf.NodeID, c *wire.Crowded)
	// Locality reports where the partitions of a split would best run, before its seal is logged. l may be nil.
	Locality(seal *wire.ManifestSeal, l *wire.Locality)
	// Pushes reports the partitions that a transient node is about to push, and returns the URLs of the outputs that it should keep.
	Pushes(snap *state.Snapshot, node *state.Node, r *state.Run, e *wire.Executions) (keep []string)
	// MergeReport reports the nodes that delay a merge or a reduce.
	MergeReport(r *state.Run, report *wire.MergeReport)
}

// Rejections decides what the failed preparations of nodes mean for their runs.
type Rejections interface {
	// Decide returns the error to log, and whether it fails the run.
	Decide(node sheaf.NodeID, p *wire.PrepareResult) (message string, isFinal bool)
	// NewWarnings returns each warning about nodes that have rejected a run once.
	NewWarnings(run sheaf.RunID) []string
}

// HubConfig has the functions and settings that a term's sessions use.
type HubConfig struct {
	Term     uint64
	Lease    time.Duration // duration of one lease
	Log      Applier
	Snapshot func() *state.Snapshot
	// Verify returns once a quorum has confirmed that this server leads. Barrier returns once Snapshot contains
	// everything that was committed before the call.
	Verify  func(context.Context) error
	Barrier func(context.Context) error
	// Renew records that a node's lease was renewed at the given time.
	Renew      func(node sheaf.NodeID, now time.Time)
	Observer   Observer
	Rejections Rejections
	// Unstarted returns the executions in lost that a node cannot have started before it restarted. It may be nil.
	Unstarted func(node sheaf.NodeID, lost *wire.Executions) *wire.Executions
	// CheckListing returns an error if a run must not begin with the files that one node has listed. It may be nil.
	CheckListing func(context.Context, *state.Run) error
	// SparesOldStamps returns that of the spec for a run's split. It may be nil.
	SparesOldStamps func(*state.Snapshot, *state.Run) bool
	// Holders returns the nodes to which transient clients may push results.
	Holders func(*state.Snapshot) []*state.Node
	// AwaitSeal returns the command that seals a result, or nil if the run still waits for its copies.
	AwaitSeal func(context.Context, *wire.SealResultRequest) *fsm.SealResult
	Logger    *slog.Logger
	// NowMs returns the cluster time.
	NowMs func() int64
	// Federation is the name of this region in its federation, or "". ConnectRegion connects to the leader of another one.
	Federation    string
	ConnectRegion func(region string) (*grpc.ClientConn, error)
	// Restored is set if an operator restored a snapshot just before this term. Nodes may lack outputs that it names.
	Restored bool
}

// Hub has the sessions of one term.
type Hub struct {
	HubConfig
	committer *committer
	verify    *coalescer
	barrier   *coalescer
	tokens    *datatoken.Signer // of this term

	mu             sync.Mutex
	core           *dispatch.Core
	sessions       map[sheaf.NodeID]*session // open or opening, the latest of each node
	outputCheckDue map[sheaf.NodeID]bool     // false once the check was requested
	closed         bool                      // the term has ended
	serving        sync.WaitGroup            // sessions
}

// errTermEnded ends sessions when the server steps down.
var errTermEnded = sheaf.Unavailable.New("this server no longer leads").WithHint("connect again")

// errReplaced ends a session when the node opens another.
var errReplaced = sheaf.Unavailable.New("the node has opened another session")

// NewHub returns the hub of a new term.
func NewHub(c HubConfig) *Hub {
	h := &Hub{HubConfig: c, core: dispatch.New(), sessions: map[sheaf.NodeID]*session{}, outputCheckDue: map[sheaf.NodeID]bool{},
		tokens: datatoken.NewSigner()}
	h.committer = newCommitter(c.Log, c.Observer.Ended, h.sendAnswers)
	h.verify, h.barrier = newCoalescer("verify leadership", c.Verify), newCoalescer("wait for committed entries", c.Barrier)
	return h
}

// Run commits results and confirms leases until ctx ends. Then it closes all sessions and waits for them.
func (h *Hub) Run(ctx context.Context) error {
	var coalescers sync.WaitGroup
	coalescers.Go(func() { h.verify.run(ctx) })
	coalescers.Go(func() { h.barrier.run(ctx) })
	err := h.committer.run(ctx)
	h.mu.Lock()
	h.closed = true
	for _, s := range h.sessions {
		s.stop(errTermEnded)
	}
	h.mu.Unlock()
	h.serving.Wait()
	coalescers.Wait()
	return err
}

// Placed queues the executions that a plan placed. It must be called in log order.
func (h *Hub) Placed(node sheaf.NodeID, e *wire.Executions) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.core.Placed(node, e)
	if s := h.sessions[node]; s != nil {
		s.checkWork()
	}
}

// sendAnswers records the verdicts on the results of many clients, and sends each client its own. It locks the core once
// for all of them: a thousand senders compete for the lock, and each acquisition may wait for all of them.
func (h *Hub) sendAnswers(batch []resultPart, reply *fsm.Reply) {
	answers := reply.Answers
	defer h.discard(reply.Discarded)
	h.mu.Lock()
	for i, p := range batch {
		if executor := p.results.Executor; executor != "" {
			h.core.Answered(sheaf.NodeID(executor), answers[i])
		} else if h.sessions[p.session.node] == p.session {
			h.core.Answered(p.session.node, answers[i])
		}
	}
	h.mu.Unlock()
	for i, p := range batch {
		p.session.enqueue(&wire.FromServer{Body: &wire.FromServer_Answers{Answers: answers[i]}})
	}
}

// Lost forgets a node that was declared lost. If the node is still running, it registers again.
func (h *Hub) Lost(node sheaf.NodeID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.core.Lost(node)
	if s := h.sessions[node]; s != nil {
		s.stop(sheaf.Unavailable.New("the node was declared lost").WithHint("register again"))
	}
}

// CloseOutdated ends a node's session if a later registration has started a new one: every result of the old session would
// be answered "resend".
func (h *Hub) CloseOutdated(node sheaf.NodeID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if s := h.sessions[node]; s != nil && h.core.Outdated(node, h.Snapshot()) {
		s.stop(errReplaced)
	}
}

// hasOtherBoot reports whether another start of the node's agent has an open session. An agent that was just killed may appear open for a
// moment, or until its lease expires.
func (h *Hub) hasOtherBoot(node sheaf.NodeID, boot string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	s := h.sessions[node]
	return s != nil && s.open && s.boot != boot
}

// CheckKills makes every session check for executions that are no longer valid.
func (h *Hub) CheckKills() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, s := range h.sessions {
		s.checkKills()
	}
}

// BackupsPlaced reports that backups of a run were placed. The original attempt may have ended already.
func (h *Hub) BackupsPlaced(run sheaf.RunID) {
	h.mu.Lock()
	h.core.BackupsPlaced(run)
	h.mu.Unlock()
	h.CheckKills()
}

// RunEnded notifies the nodes that know the run that it has ended.
func (h *Hub) RunEnded(run sheaf.RunID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, s := range h.sessions {
		s.runEnded(run)
	}
}

// Connected reports whether a node's session is open.
func (h *Hub) Connected(node sheaf.NodeID) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	s := h.sessions[node]
	return s != nil && s.open
}

// DeleteOutputs makes a node delete all data of a run. If the node can write to the URLs of the tombstone, it also
// deletes what the run has left there. It returns false if the node has no session.
func (h *Hub) DeleteOutputs(node sheaf.NodeID, t state.Tombstone) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	s := h.sessions[node]
	if s == nil || !s.open {
		return false
	}
	s.enqueue(&wire.FromServer{Body: &wire.FromServer_End{End: newDeletion(t)}})
	return true
}

func newDeletion(t state.Tombstone) *wire.RunEnd {
	return &wire.RunEnd{Run: string(t.Run), Delete: true, Unpublished: t.Unpublished, Uploads: t.Uploads, Parts: t.Parts,
		Namespace: t.Namespace}
}

// Fetch makes a node copy outputs from another node, and passes a token to read them. It returns false if the node has no session.
func (h *Hub) Fetch(node, from *sheaf.Node, f *wire.Fetch) bool {
	f.From, f.Address = string(from.ID), from.Address
	f.Token = h.token(node, sheaf.RunID(f.Outputs.Run), f.Outputs)
	h.mu.Lock()
	defer h.mu.Unlock()
	s := h.sessions[node.ID]
	if s == nil || !s.open {
		return false
	}
	s.enqueue(&wire.FromServer{Body: &wire.FromServer_Fetch{Fetch: f}})
	return true
}

// Shed makes a node delete copies. One that misses the message keeps them until their run is deleted, or its disk is full again.
func (h *Hub) Shed(node sheaf.NodeID, m *wire.Shed) {
	h.notify(node, &wire.FromServer{Body: &wire.FromServer_Shed{Shed: m}})
}

// AnnounceRelief tells a node that the space which its work waits for is being freed.
func (h *Hub) AnnounceRelief(node sheaf.NodeID) {
	h.notify(node, &wire.FromServer{Body: &wire.FromServer_Relieving{Relieving: true}})
}

// WantDisk tells a node that a task waits for some free bytes.
func (h *Hub) WantDisk(node sheaf.NodeID, bytes int64) {
	h.notify(node, &wire.FromServer{Body: &wire.FromServer_WantedDisk{WantedDisk: uint64(bytes)}})
}

// token lets a node read outputs of a run from other nodes; nil selects all outputs.
func (h *Hub) token(holder *sheaf.Node, run sheaf.RunID, outputs *wire.Executions) []byte {
	return h.tokens.Sign(h.claims(holder, run, outputs))
}

func (h *Hub) claims(holder *sheaf.Node, run sheaf.RunID, outputs *wire.Executions) *wire.DataClaims {
	return &wire.DataClaims{
		Run: string(run), Holder: string(holder.ID), HolderName: holder.Name, Outputs: outputs,
		ExpiresMs: h.NowMs() + datatoken.Lifetime.Milliseconds(),
	}
}

// CancelBackups ends backups of a run, which must be sorted by partition, without counting them as losses, and makes the node kill them.
func (h *Hub) CancelBackups(ctx context.Context, run sheaf.RunID, node sheaf.NodeID, backups []*state.Backup) error {
	snap := h.Snapshot()
	r, n := snap.Run(run), snap.Node(node)
	if r == nil || n == nil {
		return nil
	}
	e := &wire.Executions{Run: string(run), Generation: r.Generation, Kind: wire.Kind_KIND_PARTITION}
	for _, b := range backups {
		state.AppendExecution(e, int(b.Partition), b.Attempt)
	}
	return h.free(ctx, n, []*wire.Executions{e})
}

func (h *Hub) free(ctx context.Context, n *state.Node, free []*wire.Executions) error {
	node := n.ID
	for _, c := range dispatch.Free(node, n.Session, free) {
		reply, err := h.propose(ctx, fsm.NewCommand(c))
		if err != nil {
			return fmt.Errorf("end the executions on node %s: %w", node, err)
		}
		h.mu.Lock()
		kills := h.core.Ended(node, reply.Ended)
		s := h.sessions[node]
		h.mu.Unlock()
		for _, e := range kills {
			if s != nil {
				s.enqueue(&wire.FromServer{Body: &wire.FromServer_Kill{Kill: e}})
			}
		}
	}
	return nil
}

// leaseMs returns the length of a node's lease. n may be nil.
func (h *Hub) leaseMs(n *state.Node) uint32 {
	if n != nil && n.IsPod() {
		return uint32(max(h.Lease, sheaf.PodLease).Milliseconds())
	}
	return uint32(h.Lease.Milliseconds())
}

// Ping sends a message to a node that gossip reports dead: on a broken stream the write fails, which ends the session.
func (h *Hub) Ping(node sheaf.NodeID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if s := h.sessions[node]; s != nil && s.open {
		s.enqueue(&wire.FromServer{Body: &wire.FromServer_Lease{Lease: &wire.Lease{LeaseMs: uint32(h.Lease.Milliseconds())}}})
	}
}

// addSession makes s the node's session and waits until the previous one has ended, so that none of its messages are handled after the
// Hello.
func (h *Hub) addSession(ctx context.Context, s *session) error {
	for {
		h.mu.Lock()
		if h.closed {
			h.mu.Unlock()
			return errTermEnded
		}
		old := h.sessions[s.node]
		if old == nil {
			h.sessions[s.node] = s
			h.mu.Unlock()
			return nil
		}
		h.mu.Unlock()
		old.stop(errReplaced)
		select {
		case <-old.done:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// removeSession removes s. Sessions that wait for its node continue.
func (h *Hub) removeSession(s *session) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.core.Closed(s.node, s.stream)
	if h.sessions[s.node] == s {
		delete(h.sessions, s.node)
	}
	close(s.done)
}

// propose applies a command of a session. If the command is rejected, the error is the reason.
func (h *Hub) propose(ctx context.Context, c *fsm.Command) (fsm.Reply, error) {
	reply, err := h.Log.Apply(ctx, c)
	if err == nil && reply.Err != nil {
		err = reply.Err
	}
	return reply, err
}

// coalescer combines concurrent calls of a function, such as Verify, into one. A new leader gets a thousand of them simultaneously.
type coalescer struct {
	operation string
	call      func(context.Context) error
	requests  chan chan error
}

// maxCoalesced is the maximum number of sessions that wait to join the next call.
const maxCoalesced = 256

func newCoalescer(operation string, call func(context.Context) error) *coalescer {
	return &coalescer{operation: operation, call: call, requests: make(chan chan error, maxCoalesced)}
}

func (v *coalescer) run(ctx context.Context) {
	for {
		var waiting []chan error
		select {
		case <-ctx.Done():
			return
		case c := <-v.requests:
			waiting = append(waiting, c)
		}
		for more := true; more; {
			select {
			case c := <-v.requests:
				waiting = append(waiting, c)
			default:
				more = false
			}
		}
		err := v.call(ctx)
		for _, c := range waiting {
			c <- err
		}
	}
}

// do returns once a call that began after this call has succeeded.
func (v *coalescer) do(ctx context.Context) error {
	c := make(chan error, 1)
	select {
	case v.requests <- c:
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case err := <-c:
		if err != nil {
			return fmt.Errorf("%s: %w", v.operation, err)
		}
		return nil
	case <-ctx.Done():
		return errors.Join(errTermEnded, ctx.Err())
	}
}
