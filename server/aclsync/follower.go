package aclsync

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// retryBackoff is the delay before reconnecting after a stream failed.
	retryBackoff = time.Second
	// restartDelay is the delay before restarting a stream after a change. More changes may follow.
	restartDelay = 50 * time.Millisecond
	// maxDifferences is how many differences are kept for operators to read.
	maxDifferences = 100
	// reapInterval is how often to check whether closed namespaces can be deleted.
	reapInterval = time.Minute
	// maxReapBatch is how many closed namespaces are deleted per command.
	maxReapBatch = 100
)

// Follower copies the rules of the authoritative region into the log of this one. It belongs to one term of the leader.
type Follower struct {
	Region   string // the authoritative region's name in the federation
	ACL      bool   // this region checks tokens
	Snapshot func() *state.Snapshot
	Apply    func(context.Context, *fsm.FollowAccess) error
	Connect  func(region string) (*grpc.ClientConn, error)
	Changed  func() <-chan struct{} // closed when Connect may return another result
	Logger   *slog.Logger

	mu      sync.Mutex
	problem Problem
}

// Problem is the reason why a region does not follow the rules of the authoritative one.
type Problem struct {
	Err         error // nil if there is none
	Differences []Difference
}

// errRestart ends a stream that must restart, because the state that it started from has changed.
var errRestart = errors.New("the rules or the level of the log have changed")

// Problem returns the current problem.
func (f *Follower) Problem() Problem {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.problem
}

// setProblem records or clears the problem. It logs a problem that needs an operator once.
func (f *Follower) setProblem(p Problem) {
	f.mu.Lock()
	defer f.mu.Unlock()
	previous := f.problem
	f.problem = p
	switch {
	case sheaf.ClassOf(p.Err) != sheaf.Conflict:
		f.Logger.Debug("follow the access rules of the authoritative region", "region", f.Region, "error", p.Err)
	case previous.Err == nil || previous.Err.Error() != p.Err.Error() || !slices.Equal(previous.Differences, p.Differences):
		f.Logger.Warn("this region keeps its own access rules, and does not follow the authoritative region", "region", f.Region,
			"error", p.Err, "differences", p.Differences)
	}
}

// Run follows the authoritative region until ctx ends.
func (f *Follower) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return f.follow(ctx) })
	g.Go(func() error { return f.runReaper(ctx) })
	return g.Wait()
}

func (f *Follower) follow(ctx context.Context) error {
	for {
		changed := f.Changed()
		conn, err := f.Connect(f.Region)
		var delay <-chan time.Time
		if err == nil {
			err, delay = f.session(ctx, conn), time.After(retryBackoff)
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if errors.Is(err, errRestart) {
			changed, delay = nil, time.After(restartDelay)
		} else {
			f.setProblem(Problem{Err: err})
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		case <-delay:
		}
	}
}

// runReaper deletes closed namespaces once their last run and secret are gone.
func (f *Follower) runReaper(ctx context.Context) error {
	tick := time.NewTicker(reapInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
			if err := f.reapClosed(ctx); err != nil {
				f.Logger.Warn("cannot delete namespaces that the authoritative region has deleted", "error", err)
			}
		}
	}
}

func (f *Follower) reapClosed(ctx context.Context) error {
	snap, deletions := f.Snapshot(), new(wire.AccessChanges)
	for n := range snap.Namespaces() {
		if n.Closed && n.From == snap.Authority() && !snap.InUse(n.Name) && len(deletions.DeleteNamespaces) < maxReapBatch {
			deletions.DeleteNamespaces = append(deletions.DeleteNamespaces, n.Name)
		}
	}
	if len(deletions.DeleteNamespaces) == 0 {
		return nil
	}
	return f.Apply(ctx, &fsm.FollowAccess{Cluster: snap.Authority(), Changes: deletions})
}

// session follows the rules over one stream.
func (f *Follower) session(ctx context.Context, conn *grpc.ClientConn) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	snap := f.Snapshot()
	following := snap.Authority() != ""
	go watch(ctx, snap, cancel)
	stream, err := wire.NewRegionsClient(conn).FollowAccess(ctx)
	if err != nil {
		return err
	}
	if err := stream.Send(followerHello(snap)); err != nil {
		return err
	}
	diffs := []Difference{}
	for {
		u, err := stream.Recv()
		switch {
		case errors.Is(context.Cause(ctx), errRestart):
			return errRestart
		case err != nil:
			return fmt.Errorf("follow the access rules of region %q: %w", f.Region, err)
		case f.ACL && !u.Acl:
			err = f.reject(stream,
				Problem{
					Err: sheaf.Conflict.Errorf(
						"region %q is authoritative and has ACLs disabled, so anyone there could grant permissions here",
						f.Region).WithField("acl").WithHint("set acl { enabled = true } on its agents"),
				})
		case !following:
			diffs = append(diffs, differences(snap, u.Cluster, u.GetChanges(), f.ACL)...)
			if u.Index != 0 {
				err = f.startFollowing(ctx, stream, snap, u, diffs)
			}
		case snap.Authority() != u.Cluster: // the region has another cluster now, or another region is authoritative
			next := new(fsm.FollowAccess)
			if snap.Authority() == u.Predecessor {
				next.Cluster, next.Continues = u.Cluster, true
			}
			if err = f.Apply(ctx, next); err == nil {
				err = errRestart
			}
		default:
			err = f.applyUpdate(ctx, stream, u)
		}
		if err != nil {
			return err
		}
	}
}

// watch cancels a session when its snapshot is outdated. Once the region follows, its own rules do not matter.
func watch(ctx context.Context, snap *state.Snapshot, cancel context.CancelCauseFunc) {
	var policies, namespaces <-chan struct{}
	if snap.Authority() == "" {
		policies, namespaces = snap.WatchPolicies(), snap.WatchNamespaces()
	}
	select {
	case <-ctx.Done():
	case <-policies:
	case <-namespaces:
	case <-snap.Abandoned():
	}
	cancel(errRestart)
}

// followerHello lists the rules of a snapshot that the authoritative region need not send: those copied from there or, before this
// region follows it, all.
func followerHello(snap *state.Snapshot) *wire.AccessFollower {
	m := &wire.AccessFollower{Level: snap.Level()}
	for name, row := range sharedRules(snap) {
		if snap.Authority() != "" && sourceCluster(row) != snap.Authority() ||
			snap.Authority() == "" && strings.HasPrefix(name, kindToken) {
			continue
		}
		d := ruleDigest(row)
		m.Names, m.Digests = append(m.Names, name), append(m.Digests, d[:]...)
	}
	return m
}

// reject records why this region does not follow the authoritative one. It keeps the stream open, so that nobody there
// waits for this region, and returns when something may have changed.
func (f *Follower) reject(stream grpc.BidiStreamingClient[wire.AccessFollower, wire.AccessUpdate], p Problem) error {
	f.setProblem(p)
	if err := stream.Send(&wire.AccessFollower{Applied: math.MaxUint64}); err != nil {
		return err
	}
	for {
		u, err := stream.Recv()
		if err != nil || u.Changes != nil {
			return errRestart
		}
	}
}

// startFollowing makes this region follow the other one, if no rules differ.
func (f *Follower) startFollowing(ctx context.Context, stream grpc.BidiStreamingClient[wire.AccessFollower, wire.AccessUpdate],
	snap *state.Snapshot,
	u *wire.AccessUpdate, diffs []Difference) error {
	if len(diffs) > 0 {
		return f.reject(stream,
			Problem{Differences: diffs[:min(len(diffs), maxDifferences)],
				Err: sheaf.Conflict.Errorf("region %q has other policies or namespaces with the same names", f.Region).
					WithField("federation").
					WithHint(
						"make them equal in both regions, or rename them in one; until then this region keeps its own rules")})
	}
	err := f.Apply(ctx, &fsm.FollowAccess{Cluster: u.Cluster, IfIndex: snap.Index(), Continues: u.Predecessor == snap.Cluster().ID})
	if err != nil && sheaf.ClassOf(err) != sheaf.Conflict { // a conflict: somebody has written rules meanwhile
		return err
	}
	if err == nil {
		f.Logger.Info("policies, namespaces and global tokens are written in the authoritative region from now on", "region", f.Region)
	}
	return errRestart
}

// applyUpdate applies changes and acknowledges them.
func (f *Follower) applyUpdate(ctx context.Context, stream grpc.BidiStreamingClient[wire.AccessFollower, wire.AccessUpdate],
	u *wire.AccessUpdate) error {
	if u.Changes != nil {
		changes, err := discardUnknown(u.Changes)
		if err == nil {
			err = f.Apply(ctx, &fsm.FollowAccess{Cluster: u.Cluster, Changes: changes})
		}
		if err != nil {
			return fmt.Errorf("replicate the access rules of region %q: %w", f.Region, err)
		}
	}
	if u.Index == 0 {
		return nil
	}
	f.setProblem(Problem{})
	return stream.Send(&wire.AccessFollower{Applied: u.Index})
}

// discardUnknown returns changes without the fields that only later versions know. In the log, they would halt this version.
func discardUnknown(changes *wire.AccessChanges) (*wire.AccessChanges, error) {
	b, err := proto.Marshal(changes)
	if err != nil {
		return nil, err
	}
	out := new(wire.AccessChanges)
	return out, proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(b, out)
}
