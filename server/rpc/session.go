package rpc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/server/dispatch"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// helloTimeout is how long a stream may stay open without a Hello.
	helloTimeout = 10 * time.Second
	// assignBatchSize is how many executions are taken from a node's queue at a time. They count as delivered, so it
	// should not be much more than one send transfers.
	assignBatchSize = 8192
	// maxOutbox is the maximum number of unsent messages. Beyond it, the session stops receiving from a client that reads slowly.
	maxOutbox = 1024
)

// session is one node's stream.
type session struct {
	hub      *Hub
	node     sheaf.NodeID
	region   string // the region that the node represents; empty for a client
	level    uint32 // the highest that a region supports
	logLevel uint32 // of a region
	number   uint64
	boot     string
	cancel   context.CancelCauseFunc
	done     chan struct{} // closed by Hub.removeSession

	transient   *sheaf.NodeTransient                // nil for a lasting client
	lateDigests map[preparedKey]*wire.PrepareResult // guarded by handling: see mayReportPrepared

	open      bool   // guarded by Hub.mu: reconciled, so messages may be sent
	stream    uint64 // guarded by Hub.mu: its number in the core; 0 before Hello
	dirCopied bool   // guarded by Hub.mu: see Hub.markCopied

	mu           sync.Mutex
	outbox       []*wire.FromServer // unsent messages, in order
	lease        *wire.Lease        // only the latest matters
	workDue      bool               // check for executions to start
	killsDue     bool               // check for executions to kill
	endedRuns    map[sheaf.RunID]bool
	changedSpecs map[sheaf.RunID]bool // runs with a changed RunSpec
	resendSpecs  map[sheaf.RunID]bool // runs that a region has rejected: it needs the RunSpec again
	wakeup       chan struct{}        // of size 1
	drained      chan struct{}        // of size 1: the outbox was emptied

	// handling is locked while a message is handled. session.serve acquires it at the end, so that no message is handled after the session.
	handling sync.Mutex

	// Used only by the sender: the version of each RunSpec that was sent, and the runs of which the client has
	// executions.
	specs     map[sheaf.RunID]specVersion
	knownRuns map[sheaf.RunID]bool
}

// specVersion identifies a version of a run's RunSpec.
type specVersion struct {
	generation     uint32
	priority       int
	paused         bool // only for regions
	hasMemoryQuota bool
}

// stream is the part of a gRPC stream that a session uses.
type stream interface {
	Context() context.Context
	Send(*wire.FromServer) error
	Recv() (*wire.FromClient, error)
}

// Serve handles a node's stream until the stream or the term ends.
func (h *Hub) Serve(st stream) error { return h.serve(st, "") }

// serve handles the stream of a client or, if region is not empty, of a region.
func (h *Hub) serve(st stream, region string) error {
	ctx, cancel := context.WithCancelCause(st.Context())
	defer cancel(nil)
	hello, err := awaitHello(ctx, cancel, st)
	if err != nil {
		return err
	}
	if region != "" || sheaf.IsRegionNode(sheaf.NodeID(hello.Node)) {
		if err = authorizeRegion(region, sheaf.NodeID(hello.Node)); err == nil {
			err = h.checkRegionFloor(region, hello)
		}
	} else {
		err = authorizeNode(ctx, h.Snapshot(), sheaf.NodeID(hello.Node))
	}
	if err != nil {
		return err
	}
	h.mu.Lock()
	if h.closed {
		h.mu.Unlock()
		return errTermEnded
	}
	h.serving.Add(1)
	h.mu.Unlock()
	defer h.serving.Done()

	s := &session{
		hub: h, region: region, level: hello.Level, logLevel: hello.LogLevel, node: sheaf.NodeID(hello.Node),
		number: hello.Session,
		boot:   hello.BootId, cancel: cancel, done: make(chan struct{}), workDue: true,
		wakeup: make(chan struct{}, 1), drained: make(chan struct{}, 1), specs: map[sheaf.RunID]specVersion{},
		knownRuns: map[sheaf.RunID]bool{},
		endedRuns: map[sheaf.RunID]bool{}, changedSpecs: map[sheaf.RunID]bool{}, resendSpecs: map[sheaf.RunID]bool{},
		lateDigests: map[preparedKey]*wire.PrepareResult{},
	}
	if n := h.Snapshot().Node(s.node); n != nil {
		s.transient = n.Transient
	}
	if err := s.authorizeHello(hello); err != nil {
		return err
	}
	if err := h.addSession(ctx, s); err != nil {
		return err
	}
	defer h.removeSession(s)
	err = s.serve(ctx, st, hello)
	h.Observer.Connected(s.node, false)
	if cause := context.Cause(ctx); cause != nil && !errors.Is(cause, context.Canceled) {
		err = cause
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// awaitHello receives the first message, with a timeout.
func awaitHello(ctx context.Context, cancel context.CancelCauseFunc, st stream) (*wire.Hello, error) {
	timeoutErr := sheaf.Invalid.New("the session sent no hello").WithLimit(helloTimeout.String())
	timer := time.AfterFunc(helloTimeout, func() { cancel(timeoutErr) })
	defer timer.Stop()
	type first struct {
		m   *wire.FromClient
		err error
	}
	got := make(chan first, 1) // the receiver ends with the stream at the latest
	go func() {
		m, err := st.Recv()
		got <- first{m, err}
	}()
	select {
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	case f := <-got:
		if f.err != nil {
			return nil, f.err
		}
		if h := f.m.GetHello(); h != nil {
			return h, nil
		}
		return nil, sheaf.Invalid.New("a session must begin with hello")
	}
}

// serve reconciles, and then sends and receives until either fails.
func (s *session) serve(ctx context.Context, st stream, hello *wire.Hello) error {
	h := s.hub
	now := time.Now()
	if err := h.verify.do(ctx); err != nil {
		return err
	}
	if err := h.barrier.do(ctx); err != nil {
		return err
	}
	snap := h.Snapshot()
	h.mu.Lock()
	rec, err := h.core.Hello(hello, snap)
	s.stream = rec.Stream
	h.mu.Unlock()
	if err != nil {
		return status.Error(codes.Aborted, err.Error())
	}
	h.Renew(s.node, now)
	if err := st.Send(&wire.FromServer{Body: &wire.FromServer_Welcome{Welcome: &wire.Welcome{
		Term: h.Term, LeaseMs: h.leaseMs(h.Snapshot().Node(s.node)), Kill: rec.Kill, Start: rec.Start, Report: rec.Report,
		DataKey: h.tokens.Public(), TimeMs: h.NowMs(),
	}}}); err != nil {
		return err
	}
	for _, r := range slices.Concat(s.freeUnstarted(rec.Release), rec.Release) {
		if _, err := h.propose(ctx, fsm.NewCommand(r)); err != nil {
			return fmt.Errorf("reconcile with node %s: %w", s.node, err)
		}
	}
	if err := s.catchUp(st, hello, rec.Start); err != nil {
		return err
	}
	if err := s.invalidateOutputs(ctx, rec.Lost); err != nil {
		return err
	}
	h.mu.Lock()
	s.open = true
	h.mu.Unlock()
	h.Observer.Connected(s.node, true)
	if h.takeOutputCheck(s.node) {
		h.CheckOutputs(s.node, "")
	}

	sent := make(chan struct{})
	go func() {
		defer close(sent)
		if err := s.send(ctx, st); err != nil {
			s.stop(err)
		}
	}()
	received := make(chan error, 1) // the receiver ends with the stream, after the handler returned
	go func() { received <- s.receive(ctx, st) }()
	select {
	case err = <-received:
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	s.stop(err)
	<-sent
	s.handling.Lock()
	defer s.handling.Unlock()
	return err
}

// freeUnstarted returns commands that free the executions which releases count as lost although they were only queued. Applied first, they
// leave nothing of those executions for the releases to end.
func (s *session) freeUnstarted(releases []*fsm.Release) []*fsm.Release {
	if s.hub.Unstarted == nil {
		return nil
	}
	var free []*wire.Executions
	for _, r := range releases {
		for _, lost := range r.Lost {
			if e := s.hub.Unstarted(s.node, lost); len(e.First) > 0 {
				free = append(free, e)
			}
		}
	}
	return dispatch.Free(s.node, s.number, free)
}

// stop closes the session. Only the first cause counts.
func (s *session) stop(cause error) {
	if cause == nil {
		cause = io.EOF
	}
	s.cancel(cause)
}

// catchUp notifies the client of what happened to its runs while it was disconnected.
func (s *session) catchUp(st stream, hello *wire.Hello, start []*wire.Executions) error {
	snap := s.hub.Snapshot()
	for _, list := range [][]*wire.Executions{start, hello.Executing} {
		for _, e := range list {
			if err := s.sendSpec(st, snap, sheaf.RunID(e.Run)); err != nil {
				return err
			}
		}
	}
	for _, list := range [][]*wire.Executions{hello.Queued, hello.Executing, hello.Finished} {
		for _, e := range list {
			s.knownRuns[sheaf.RunID(e.Run)] = true
			if r := snap.Run(sheaf.RunID(e.Run)); r == nil || r.Status.Terminal() {
				s.runEnded(sheaf.RunID(e.Run))
			}
		}
	}
	// The node deletes runs with a tombstone. It keeps other runs that the log does not have for a while: an operator
	// may have restored the wrong snapshot.
	unknown := 0
	for i, run := range hello.Kept {
		if s.region != "" && dispatch.IsForeign(hello, i, snap) {
			s.enqueue(&wire.FromServer{Body: &wire.FromServer_End{End: &wire.RunEnd{Run: run, Unknown: true}}})
			continue
		}
		if r := snap.Run(sheaf.RunID(run)); r != nil {
			if s.region != "" && r.Status.Terminal() {
				s.knownRuns[r.ID] = true
				s.runEnded(r.ID)
			}
			continue
		}
		end := &wire.RunEnd{Run: run}
		if tombstone := snap.Tombstone(sheaf.RunID(run)); tombstone != nil {
			end = newDeletion(*tombstone)
		} else {
			end.Unknown = true
			unknown++
		}
		s.enqueue(&wire.FromServer{Body: &wire.FromServer_End{End: end}})
	}
	if unknown > 0 {
		s.hub.Logger.Warn("a node keeps results of runs that the servers do not know", "node", s.node, "runs", unknown)
	}
	return nil
}

// enqueue queues a message for the sender.
func (s *session) enqueue(m *wire.FromServer) {
	s.mu.Lock()
	s.outbox = append(s.outbox, m)
	s.mu.Unlock()
	s.wake()
}

// checkWork makes the sender check for new placements.
func (s *session) checkWork() {
	s.mu.Lock()
	s.workDue = true
	s.mu.Unlock()
	s.wake()
}

func (s *session) checkKills() {
	s.mu.Lock()
	s.killsDue = true
	s.mu.Unlock()
	s.wake()
}

// runEnded makes the sender report the end of a run, if the client knows the run.
func (s *session) runEnded(run sheaf.RunID) {
	s.mu.Lock()
	s.endedRuns[run] = true
	s.killsDue = true
	s.mu.Unlock()
	s.wake()
}

// specChanged makes the sender report a changed RunSpec, if the client has the old one.
func (s *session) specChanged(run sheaf.RunID) {
	s.mu.Lock()
	s.changedSpecs[run] = true
	s.mu.Unlock()
	s.wake()
}

func (s *session) wake() {
	wait.Notify(s.wakeup)
}

// awaitOutbox keeps a client from sending faster than it reads.
func (s *session) awaitOutbox(ctx context.Context) error {
	for {
		s.mu.Lock()
		n := len(s.outbox)
		s.mu.Unlock()
		if n < maxOutbox {
			return nil
		}
		select {
		case <-s.drained:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// send is the only sender on the stream after the reconciliation.
func (s *session) send(ctx context.Context, st stream) error {
	for {
		s.mu.Lock()
		out, lease, work, kills := s.outbox, s.lease, s.workDue, s.killsDue
		s.outbox, s.lease, s.workDue, s.killsDue = nil, nil, false, false
		ended := slices.Collect(maps.Keys(s.endedRuns))
		clear(s.endedRuns)
		changed := s.changedSpecs
		s.changedSpecs = map[sheaf.RunID]bool{}
		for run := range s.resendSpecs {
			delete(s.specs, run)
		}
		clear(s.resendSpecs)
		s.mu.Unlock()
		wait.Notify(s.drained)
		for run := range changed {
			if _, sent := s.specs[run]; sent {
				if err := s.sendSpec(st, s.hub.Snapshot(), run); err != nil {
					return err
				}
			}
		}
		if kills {
			if err := s.sendKills(st); err != nil {
				return err
			}
		}
		if work {
			if err := s.sendWork(ctx, st); err != nil {
				return err
			}
		}
		for _, m := range out {
			if err := st.Send(m); err != nil {
				return err
			}
		}
		if lease != nil {
			if err := st.Send(&wire.FromServer{Body: &wire.FromServer_Lease{Lease: lease}}); err != nil {
				return err
			}
		}
		for _, run := range ended {
			if r := s.hub.Snapshot().Run(run); !s.knownRuns[run] && (s.region == "" || r == nil || r.Spread == nil || r.Job.Split == nil) {
				continue // a region may have listed inputs of a run that it does not know
			}
			delete(s.specs, run)
			delete(s.knownRuns, run)
			end := &wire.RunEnd{Run: string(run)}
			if r := s.hub.Snapshot().Run(run); s.region != "" && r != nil {
				end.Status = string(r.Status)
				if !r.Status.Terminal() {
					continue // it was retried
				}
			}
			if err := st.Send(&wire.FromServer{Body: &wire.FromServer_End{End: end}}); err != nil {
				return err
			}
		}
		select {
		case <-s.wakeup:
		case <-ctx.Done():
			return nil
		}
	}
}

// sendKills sends the executions to kill.
func (s *session) sendKills(st stream) error {
	h := s.hub
	h.mu.Lock()
	snap := h.Snapshot()
	list := h.core.Kills(s.node, snap)
	h.mu.Unlock()
	for _, e := range list {
		if err := st.Send(&wire.FromServer{Body: &wire.FromServer_Kill{Kill: e}}); err != nil {
			return err
		}
	}
	return nil
}

// sendWork sends the executions to start.
func (s *session) sendWork(ctx context.Context, st stream) error {
	h := s.hub
	for {
		h.mu.Lock()
		snap := h.Snapshot()
		work := h.core.Next(s.node, assignBatchSize, snap)
		h.mu.Unlock()
		if len(work) == 0 {
			return nil
		}
		for _, e := range work {
			if reason := s.unsupported(snap.Run(sheaf.RunID(e.Run))); reason != "" {
				if err := s.handlePrepared(ctx, &wire.PrepareResult{Run: e.Run, Error: reason}); err != nil {
					return err
				}
				continue
			}
			if err := s.warnIndirect(ctx, snap.Run(sheaf.RunID(e.Run))); err != nil {
				return err
			}
			if err := s.sendSpec(st, snap, sheaf.RunID(e.Run)); err != nil {
				return err
			}
			if err := st.Send(&wire.FromServer{Body: &wire.FromServer_Assign{Assign: e}}); err != nil {
				return err
			}
		}
	}
}

// sendSpec sends a run's RunSpec, unless this stream has sent it before.
func (s *session) sendSpec(st stream, snap *state.Snapshot, run sheaf.RunID) error {
	r := snap.Run(run)
	if r == nil {
		return nil
	}
	_, hasMemoryQuota := snap.Quota(r.Job.Namespace).Limit[state.Memory]
	version := specVersion{r.Generation, r.Priority(), s.region != "" && r.Paused(), hasMemoryQuota}
	if s.specs[run] == version {
		return nil
	}
	s.knownRuns[run] = true
	spec := &wire.RunSpec{
		Run: string(run), Generation: r.Generation, JobJson: r.SpecJSON(), Partitions: uint32(r.Counts().Total), ImageDigest: r.Image,
		Priority: uint32(r.Priority()), Rerun: r.Rerun, HasMemoryQuota: hasMemoryQuota,
		ReduceDigest: r.Reduce.Image, Share: r.Share != nil, FirstPartition: r.FirstListed(), Level: snap.Level(),
		FirstStage: string(r.Stage.First), Depth: uint32(r.Stage.Depth),
	}
	if r.Manifest.Sealed {
		spec.SplitAttempt, spec.ManifestDigest = r.Manifest.Attempt, r.Manifest.Root[:]
		s.specs[run] = version
	} else if !r.Job.Splits() {
		s.specs[run] = version
	} else { // the split uses this spec; the partitions get another one that names the manifest
		spec.SparesOldStamps = s.hub.MaySpareOldStamps(snap, r)
	}
	if s.region != "" {
		s.describeShare(spec, snap, r)
	}
	return st.Send(&wire.FromServer{Body: &wire.FromServer_Run{Run: spec}})
}
