package consensus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sheaf-run/agent/internal/wait"
)

const (
	// heartbeatTimeout is how long a follower waits for a silent leader, unless Config.Election is set. A leader
	// without a quorum steps down after five sixths of it. The values are above the stalls of a busy machine's
	// scheduler, and a new leader is found in about a second.
	heartbeatTimeout = 600 * time.Millisecond
	// maxAppendEntries doubles the throughput of many concurrent appliers (see the limits of raft on disk).
	maxAppendEntries = 512
	// snapshotThreshold is the size of the log entries after the latest snapshot that triggers the next one. If the latest
	// snapshot is larger, its size is used instead. Replaying 16 MiB takes about a second.
	snapshotThreshold = 16 << 20
	// shutdownSnapshotThreshold is the same limit for a server that shuts down.
	shutdownSnapshotThreshold = 1 << 20
	// trailingBytes is the size of the entries that remain after a snapshot, so that a follower that was briefly offline does not need the
	// entire state.
	trailingBytes = 4 << 20
	// snapshotBackoff is the delay after a failed snapshot, for example on a full disk.
	snapshotBackoff = 10 * time.Second
	// leadBackoff is the delay before Config.Lead restarts after a failure.
	leadBackoff = time.Second
	// never disables raft's own snapshot timer, which counts entries.
	never = 365 * 24 * time.Hour
)

func (n *Node) raftConfig(alone bool) *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(n.config.Identity.Server)
	election := cmp.Or(n.config.Election, heartbeatTimeout)
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = election, election, election*5/6
	c.MaxAppendEntries = maxAppendEntries
	c.BatchApplyCh = true
	c.SnapshotInterval, c.SnapshotThreshold = never, math.MaxUint64
	c.Logger = raftLogger(n.config.Logger, alone)
	c.NoLegacyTelemetry = true
	c.ShutdownOnRemove = false // a removed server reports it, and may be added again
	return c
}

// bootstrapAlone bootstraps a cluster with this server as the only member.
func (n *Node) bootstrapAlone(t raft.Transport) error {
	err := raft.BootstrapCluster(n.raftConfig(true), n.store, n.store, n.snaps, t, raft.Configuration{Servers: []raft.Server{{
		ID: raft.ServerID(n.config.Identity.Server), Address: raft.ServerAddress(n.config.Address),
	}}})
	if err != nil && !errors.Is(err, raft.ErrCantBootstrap) {
		return fmt.Errorf("bootstrap the cluster: %w", err)
	}
	return nil
}

// bootstrap waits for the other initial servers and bootstraps the cluster with them. It does nothing if this server has found a leader
// meanwhile.
func (n *Node) bootstrap(ctx context.Context, r *raft.Raft) error {
	peers, err := n.config.BootstrapPeers(ctx)
	if err != nil {
		return fmt.Errorf("wait for the servers to bootstrap with: %w", err)
	}
	var c raft.Configuration
	for _, p := range peers {
		c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(p.ID), Address: raft.ServerAddress(p.Address)})
	}
	err = r.BootstrapCluster(c).Error()
	if err != nil && !errors.Is(err, raft.ErrCantBootstrap) && !errors.Is(err, raft.ErrRaftShutdown) {
		return fmt.Errorf("bootstrap the cluster: %w", err)
	}
	return nil
}

// runLeadership runs Config.Lead for each term that this server leads.
func (n *Node) runLeadership(ctx context.Context, r *raft.Raft) error {
	stop := func() {}
	defer func() { stop() }()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case leading := <-r.LeaderCh():
			stop()
			stop = func() {}
			if leading {
				stop = n.startTerm(ctx, r)
			}
			n.NotifyChanged()
		case f := <-n.exclusiveOps:
			stop()
			stop = func() {}
			f()
			if r.State() == raft.Leader {
				stop = n.startTerm(ctx, r)
			}
		}
	}
}

// startTerm starts Config.Lead and the membership loop, and returns a function that stops them and waits.
func (n *Node) startTerm(ctx context.Context, r *raft.Raft) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done, membershipDone := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(membershipDone)
		n.runMembership(ctx, r)
	}()
	go func() {
		defer close(done)
		for ctx.Err() == nil && r.State() == raft.Leader {
			err := n.leadOnce(ctx, r)
			if ctx.Err() != nil || r.State() != raft.Leader {
				return
			}
			if stepDown, ok := errors.AsType[*StepDownError](err); ok {
				n.config.Logger.Error("this server cannot lead; transferring leadership", "error", err)
				to := stepDown.Successor
				err = r.LeadershipTransferToServer(raft.ServerID(to.ID), raft.ServerAddress(to.Address)).Error()
				if r.State() != raft.Leader {
					return
				}
			}
			n.config.Logger.Warn("leader loop failed; restarting it", "error", err, "after", leadBackoff)
			if wait.Sleep(ctx, leadBackoff) != nil {
				return
			}
		}
	}()
	return func() { cancel(); <-done; <-membershipDone }
}

func (n *Node) leadOnce(ctx context.Context, r *raft.Raft) error {
	if err := n.Barrier(ctx); err != nil {
		return fmt.Errorf("apply the entries of earlier terms: %w", err)
	}
	n.caughtUp.Store(true)
	if n.config.Lead == nil {
		<-ctx.Done()
		return ctx.Err()
	}
	return n.config.Lead(ctx, r.CurrentTerm())
}

// runSnapshots takes a snapshot whenever the log has grown by enough bytes.
func (n *Node) runSnapshots(ctx context.Context, r *raft.Raft) error {
	level := slog.LevelWarn // raft rejects a snapshot until it has applied the latest change of members
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-n.snapshotDue:
		}
		if !n.needsSnapshot() { // the signal came while the last snapshot was being taken
			continue
		}
		if err := n.snapshot(r); err != nil && ctx.Err() == nil {
			n.config.Logger.Log(ctx, level, "cannot take a snapshot of the state: the log grows until one succeeds", "error", err, "retry",
				snapshotBackoff)
			level = slog.LevelError
			if err := wait.Sleep(ctx, snapshotBackoff); err != nil {
				return err
			}
		} else {
			level = slog.LevelWarn
		}
		n.checkLogSize()
	}
}

func (n *Node) snapshot(r *raft.Raft) error {
	reloaded := r.ReloadableConfig()
	reloaded.TrailingLogs = n.store.countWithin(trailingBytes)
	if err := r.ReloadConfig(reloaded); err != nil {
		return fmt.Errorf("bound the trailing log: %w", err)
	}
	if err := r.Snapshot().Error(); err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return err
	}
	return n.recordSnapshot()
}

// needsSnapshot reports whether the log after the latest snapshot has reached its limit. Only applied entries count: a snapshot
// cannot replace the others, and after a restart that is all of them.
func (n *Node) needsSnapshot() bool {
	unapplied := n.store.bytesSince(n.applied.Load())
	return n.store.bytesSince(n.snapIndex.Load())-unapplied >= max(snapshotThreshold, n.snapBytes.Load())
}

// needsShutdownSnapshot reports whether to take a snapshot at shutdown. It takes a moment, but shortens the next start.
func (n *Node) needsShutdownSnapshot() bool {
	return n.store.bytesSince(n.snapIndex.Load()) >= shutdownSnapshotThreshold && n.snapBytes.Load() < snapshotThreshold
}

// checkLogSize wakes runSnapshots when the applied log has reached its limit.
func (n *Node) checkLogSize() {
	if n.needsSnapshot() {
		wait.Notify(n.snapshotDue)
	}
}

// watchLeader calls NotifyChanged whenever the leader changes.
func (n *Node) watchLeader(ctx context.Context, r *raft.Raft) error {
	seen := make(chan raft.Observation, 16)
	o := raft.NewObserver(seen, false, func(o *raft.Observation) bool {
		_, leader := o.Data.(raft.LeaderObservation)
		return leader
	})
	r.RegisterObserver(o)
	defer r.DeregisterObserver(o)
	n.NotifyChanged()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-seen:
			n.NotifyChanged()
		}
	}
}

// NotifyChanged wakes the callers that wait for Changed.
func (n *Node) NotifyChanged() {
	n.mu.Lock()
	defer n.mu.Unlock()
	close(n.changed)
	n.changed = make(chan struct{})
}

// Changed returns a channel that is closed when the leader changes, and by NotifyChanged. Call it before Leader.
func (n *Node) Changed() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.changed
}
