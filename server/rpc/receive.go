package rpc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/sheaf"
)

// receive handles the client's messages in order, until one is malformed or the stream ends. It does not buffer: while
// it waits, so does the client.
func (s *session) receive(ctx context.Context, st stream) error {
	for {
		m, err := st.Recv()
		if err != nil {
			return err
		}
		if err := s.handle(ctx, m); err != nil {
			return err
		}
	}
}

func (s *session) handle(ctx context.Context, m *wire.FromClient) error {
	s.handling.Lock()
	defer s.handling.Unlock()
	if err := s.awaitOutbox(ctx); err != nil {
		return err
	}
	if err := context.Cause(ctx); err != nil {
		return err
	}
	if err := s.authorizeMessage(m); err != nil {
		return err
	}
	switch b := m.Body.(type) {
	case *wire.FromClient_Results:
		return s.handleResults(ctx, b.Results)
	case *wire.FromClient_Running:
		s.hub.Observer.Started(s.node, b.Running)
	case *wire.FromClient_TakenBack:
		return s.handleRetracted(ctx, b.TakenBack)
	case *wire.FromClient_Pulse:
		return s.handleHeartbeat(ctx, b.Pulse)
	case *wire.FromClient_Prepared:
		return s.handlePrepared(ctx, b.Prepared)
	case *wire.FromClient_Fetched:
		s.hub.Observer.Fetched(s.node, b.Fetched)
	case *wire.FromClient_Lacking:
		s.hub.Observer.OutputsMissing(s.node, b.Lacking)
	case *wire.FromClient_Deleted:
		s.hub.Observer.Deleted(s.node, b.Deleted.GetRuns())
	case *wire.FromClient_Crowded:
		if s.transient == nil { // the leader would delete runs, which frees nothing there
			s.hub.Observer.DiskPressure(s.node, b.Crowded)
		}
	case *wire.FromClient_Hello:
		return sheaf.Invalid.New("the session sent a second hello")
	default:
		return sheaf.Unsupported.Errorf("unknown message %T", m.Body)
	}
	return nil
}

// handleResults queues results to be committed. A node may report only its own.
func (s *session) handleResults(ctx context.Context, r *wire.Results) error {
	if sheaf.NodeID(r.Node) != s.node {
		return sheaf.Denied.Errorf("node %s reports results of node %q", s.node, r.Node)
	}
	if err := r.Check(); err != nil {
		return err
	}
	if len(r.Partition) == 0 && (r.Restarts == nil || !sheaf.IsRegionNode(s.node)) {
		return nil
	}
	if p := s.lateDigests[preparedKey{r.Run, r.Kind}]; p != nil {
		if err := s.handlePrepared(ctx, p); err != nil {
			return err
		}
	}
	return s.hub.committer.add(ctx, r, s)
}

func (s *session) handleRetracted(ctx context.Context, t *wire.TakenBack) error {
	s.hub.mu.Lock()
	releases := s.hub.core.Retracted(s.node, t)
	if next := s.hub.core.Postponed(s.node, t); next != nil {
		s.enqueue(&wire.FromServer{Body: &wire.FromServer_TakeBack{TakeBack: next}})
	}
	s.hub.mu.Unlock()
	for _, r := range releases {
		if _, err := s.hub.propose(ctx, fsm.NewCommand(r)); err != nil {
			return fmt.Errorf("release the executions that node %s returned: %w", s.node, err)
		}
	}
	return nil
}

// handleHeartbeat grants a lease, once this server has confirmed that it leads. The lease starts before the confirmation was
// requested, so that no later leader can declare the node lost too early.
func (s *session) handleHeartbeat(ctx context.Context, p *wire.Pulse) error {
	now := time.Now()
	if err := s.hub.verify.do(ctx); err != nil {
		return err
	}
	s.hub.Renew(s.node, now)
	s.hub.Observer.Heartbeat(s.node, p)
	s.hub.mu.Lock()
	sessions := len(s.hub.sessions)
	s.hub.mu.Unlock()
	n := s.hub.Snapshot().Node(s.node)
	lease := &wire.Lease{Sequence: p.Sequence, LeaseMs: s.hub.leaseMs(n), GatherMs: uint32(batchDelay(sessions).Milliseconds()),
		Retired: n != nil && n.Retired}
	s.mu.Lock()
	s.lease = lease
	s.mu.Unlock()
	s.wake()
	return s.fenceCopy(ctx)
}

const (
	// batchDelayPerClient is how much longer clients batch results for each connected client. This limits the leader to 2,000 messages per
	// second: their frames and wake-ups cost more than their contents.
	batchDelayPerClient = 500 * time.Microsecond
	// minBatchDelay applies to small clusters. maxBatchDelay corresponds to the work that a node has queued: it must not run out before the
	// leader learns that its queue is shorter.
	minBatchDelay = 250 * time.Millisecond
	maxBatchDelay = 750 * time.Millisecond
)

// batchDelay returns how long each client batches results, for a number of connected clients.
func batchDelay(clients int) time.Duration {
	return min(max(time.Duration(clients)*batchDelayPerClient, minBatchDelay), maxBatchDelay)
}

// handlePrepared records the digest to which a run's image was resolved, or that this node cannot prepare it. If the command is rejected,
// the run is gone or the session has ended; neither is the client's fault.
func (s *session) handlePrepared(ctx context.Context, p *wire.PrepareResult) error {
	if p.Error != "" {
		s.mu.Lock()
		s.resendSpecs[sheaf.RunID(p.Run)] = true // the run may be pinned to an image by now
		s.mu.Unlock()
	}
	if !s.mayReportPrepared(p) {
		return nil
	}
	c := &fsm.Command{}
	switch {
	case p.Error != "":
		message, isFinal := s.hub.Rejections.Decide(s.node, p)
		c.Body = &fsm.Command_NodePrepareFailed{NodePrepareFailed: &fsm.NodePrepareFailed{
			Run: p.Run, Node: string(s.node), Session: s.number, Error: message, Invalid: isFinal, Kind: p.Kind,
			RetryAfterMs: p.RetryAfterMs,
		}}
	case p.Digest != "":
		r := s.hub.Snapshot().Run(sheaf.RunID(p.Run))
		if r == nil {
			return nil
		}
		pinned := r.Image
		region, isRegion := sheaf.RegionOfNode(s.node)
		if !isRegion {
			region = ""
		}
		if p.Kind == wire.Kind_KIND_REDUCE {
			pinned = r.Reduce.Image
		}
		if pinned == p.Digest && p.Warning == "" {
			return nil
		}
		c.Body = &fsm.Command_SetImageDigest{SetImageDigest: &fsm.SetImageDigest{
			Run: p.Run, Digest: p.Digest, Kind: p.Kind, Warning: p.Warning, Region: region,
		}}
	case p.Warning != "":
		return s.warn(ctx, p.Run, p.Warning)
	default:
		return nil
	}
	reply, err := s.hub.propose(ctx, c)
	var rejection *sheaf.Error
	if p.Error == "" && errors.As(err, &rejection) && rejection.Class == sheaf.Conflict {
		// Another node has pinned the run to another digest. This node's executions end before their results arrive.
		return s.handlePrepared(ctx, &wire.PrepareResult{Run: p.Run, Kind: p.Kind, Error: rejection.Msg})
	}
	if errors.As(err, &rejection) && (rejection.Class == sheaf.NotFound || rejection.Class == sheaf.Conflict) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("record the preparation of run %s: %w", p.Run, err)
	}
	s.hub.mu.Lock()
	kills := s.hub.core.Ended(s.node, reply.Ended)
	s.hub.mu.Unlock()
	for _, e := range kills {
		s.enqueue(&wire.FromServer{Body: &wire.FromServer_Kill{Kill: e}})
	}
	for _, warning := range s.hub.Rejections.NewWarnings(sheaf.RunID(p.Run)) {
		if err := s.warn(ctx, p.Run, warning); err != nil {
			return err
		}
	}
	return nil
}

// warn adds a warning to a run, unless it has that one or is gone. A region also returns the warnings of the split.
func (s *session) warn(ctx context.Context, run, warning string) error {
	snap := s.hub.Snapshot()
	if r := snap.Run(sheaf.RunID(run)); r == nil || slices.Contains(r.Manifest.Warnings, warning) {
		return nil
	}
	_, err := s.hub.propose(ctx, fsm.NewCommand(&fsm.SetImageDigest{Run: run, Warning: warning}))
	if class := sheaf.ClassOf(err); err != nil && class != sheaf.NotFound && class != sheaf.Conflict {
		return fmt.Errorf("record a warning of run %s: %w", run, err)
	}
	return nil
}
