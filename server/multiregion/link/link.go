// Package link connects the leader of this region to the leaders of the others, for runs in which this region takes
// part. Towards a home region it acts like a client towards its leader: it registers, keeps a session open, takes
// partitions and reports results. Package share makes all decisions; this package has the connections, the order of
// messages and the clock. It belongs to one term.
package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/internal/network/federation"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/multiregion/share"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// minBackoff and maxBackoff limit the delay between attempts to open a session.
	minBackoff = 500 * time.Millisecond
	maxBackoff = 10 * time.Second
)

// Federation is the part of the federation that links use.
type Federation interface {
	Name() string
	List() []federation.Region
	Changed() <-chan struct{}
	Connect(region string) (*grpc.ClientConn, error)
}

// Config configures the links of a term.
type Config struct {
	Federation Federation
	Log        control.Applier
	Store      *state.Store
	Placement  Placement
	Planner    Planner
	Queues     Queues
	Admission  Admission
	Logger     *slog.Logger
}

// Placement describes how the nodes of this region suit a share.
type Placement interface {
	// Capacity describes how much of a share the nodes can run, and how much of it waits.
	Capacity(snap *state.Snapshot, r *state.Run) *wire.RunRate
	// Infeasible returns why no node can run a share, or "".
	Infeasible(run sheaf.RunID) string
	// Blocked returns why no node can take partitions of a share at present although one may later, or "".
	Blocked(run sheaf.RunID) string
	// Explain lists the reasons why a run waits, if it does.
	Explain(snap *state.Snapshot, r *state.Run) (scheduler.Explanation, []string)
}

// Planner applies the placements of this region.
type Planner interface {
	// BetweenPlans calls do while no partition is placed.
	BetweenPlans(do func() error) error
}

// Queues are those of this region's nodes.
type Queues interface {
	// Recall tries to make so many partitions of a share pending. Nothing of the share is placed until release is called.
	Recall(ctx context.Context, run sheaf.RunID, wanted int) (release func())
}

// Links are the sessions with all home regions.
type Links struct {
	Config
	mu            sync.Mutex
	sessions      map[string]*session       // by region
	lastRequested map[sheaf.RunID]time.Time // when a home last requested a listing
	rejections    map[string]error          // why this region takes no work of a home, by region
}

// New returns the links of a new term. Nothing runs yet.
func New(c Config) *Links {
	return &Links{Config: c, sessions: map[string]*session{}, rejections: map[string]error{}, lastRequested: map[sheaf.RunID]time.Time{}}
}

// Run keeps a session open with every other region until ctx ends.
func (l *Links) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return l.sweep(ctx) })
	linked := map[string]bool{}
	for {
		changed := l.Federation.Changed()
		for _, r := range l.Federation.List() {
			if !r.Self && !linked[r.Name] {
				linked[r.Name] = true
				g.Go(func() error { return l.runSessions(ctx, r.Name) })
			}
		}
		if control.Await(ctx, 0, changed, nil) != nil {
			return g.Wait()
		}
	}
}

// runSessions opens one session with a region after the other.
func (l *Links) runSessions(ctx context.Context, region string) error {
	retry := 0
	for {
		changed := l.Federation.Changed()
		start := time.Now()
		err := l.serve(ctx, region)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		l.recordFailure(region, err)
		if time.Since(start) > maxBackoff || errors.Is(err, errResync) {
			retry = 0
		}
		timer := time.NewTimer(wait.Backoff(minBackoff, maxBackoff, retry))
		retry++
		select {
		case <-ctx.Done():
		case <-changed:
			// The region may be back, or have its next leader. It must hear from here within the grace of its runs.
			retry = 0
		case <-timer.C:
		}
		timer.Stop()
	}
}

// recordFailure records why a region gets no session. It logs a decision that an operator has to make, once.
func (l *Links) recordFailure(region string, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var rejection *NotAcceptedError
	if !errors.As(err, &rejection) {
		delete(l.rejections, region)
		l.Logger.Debug("session with another region", "region", region, "error", err)
		return
	}
	if l.rejections[region] == nil {
		l.Logger.Error("taking no work of a region: an operator must accept its state", "region", region, "error", err)
	}
	l.rejections[region] = err
}

// Rejection returns why this region takes no work of another one, or nil. The error wraps a [NotAcceptedError].
func (l *Links) Rejection(region string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.rejections[region]
}

// StateChanged reports a command in this region's log that may concern shares.
func (l *Links) StateChanged() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.sessions {
		s.wake()
	}
}

// NodesChanged reports that a node has come, gone or changed.
func (l *Links) NodesChanged() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.sessions {
		wait.Notify(s.heartbeatDue)
	}
}

// DropLost drops outputs of a share that their node no longer has, and reports the loss to the home.
func (l *Links) DropLost(ctx context.Context, r *state.Run, lost *wire.Executions) error {
	defer l.resync(r.Share.Home)
	for _, c := range share.DropLost(r, lost) {
		if err := l.apply(ctx, c); err != nil {
			return err
		}
	}
	return nil
}

// resync ends the session with a home, if there is one.
func (l *Links) resync(home string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if s := l.sessions[home]; s != nil {
		s.cancel(errResync)
	}
}

// Started reports that executions of a share have started on a node.
func (l *Links) Started(home string, e *wire.Executions) {
	l.mu.Lock()
	s := l.sessions[home]
	l.mu.Unlock()
	if s != nil {
		s.started(e)
	}
}

func (l *Links) add(region string, s *session) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sessions[region] = s
	delete(l.rejections, region)
}

func (l *Links) remove(region string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.sessions, region)
}

// NotAcceptedError is the error if this region takes no work of a home in its present state.
type NotAcceptedError struct{ Home state.Home }

// Error implements error.
func (*NotAcceptedError) Error() string { return "its state is not accepted here" }

// apply applies a command and returns a rejection as an error.
func (l *Links) apply(ctx context.Context, c *fsm.Command) error {
	reply, err := l.Log.Apply(ctx, c)
	if err = cmp.Or(err, reply.Err); err != nil {
		return fmt.Errorf("change a share: %w", err)
	}
	return nil
}
