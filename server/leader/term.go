// Package leader does the work of the server that leads: evaluations, plans, leases, deadlines, retention. Each
// leadership gets a new Term, which is thrown away as a whole. A Term learns everything from the state or from
// clients, so that no leader depends on the memory of its predecessor. Its loops wait for events; none polls.
package leader

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/internal/gossip"
	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/leader/broker"
	"github.com/sheaf-run/agent/server/leader/liveness"
	"github.com/sheaf-run/agent/server/leader/planner"
	"github.com/sheaf-run/agent/server/rpc"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// evaluators is how many evaluations run at once. They are short, and mostly wait milliseconds for the log. The plans
// of all waiting evaluations share one write, so that each write places many small runs.
const evaluators = 64

// Config configures a term.
type Config struct {
	Number uint64 // raft's term
	Region string
	Log    Consensus
	Store  *state.Store
	Gossip *gossip.Pool
	Logger *slog.Logger

	// NewCluster makes the ID of a cluster that has none.
	NewCluster func() string
	// Node connects to the service of a node that reads its outputs.
	Node func(id sheaf.NodeID) (wire.NodesClient, error)
	// KeepRuns and KeepFor limit how many finished runs are kept, and for how long.
	KeepRuns int
	KeepFor  time.Duration
	// KeepLeast is how long each run is kept at least, so that its submitter learns how it ended.
	KeepLeast time.Duration
	// Lease is how long a node may go on working after the leader last heard from it. Grace is added before the node
	// is declared lost.
	Lease, Grace time.Duration
	// Pace tells how much time passed while this server was a follower; nil means to use the wall clock.
	Pace *Pace
	// OutputsGrace is how long a node may be gone before outputs that lie only there are made again, if something
	// needs them.
	OutputsGrace time.Duration
	// Post delivers a notice to its receiver. The error says why not, and is shown to users. Notices wait while it is nil.
	Post func(ctx context.Context, n *state.Notice) error
	// Shares takes part in runs of other regions; nil outside of a federation. It may be set before Run.
	Shares Shares
	// ListIn, SurveyIn and Home, the name of this region in its federation, are set together with Shares.
	ListIn   ListIn
	SurveyIn SurveyIn
	Home     string
	// Supported returns the highest level of the log that all servers support, and a channel that is closed when it may
	// have changed. If nil, the level stays as it is.
	Supported func(context.Context) (uint32, <-chan struct{})
	// TooLow returns the error if something needs a higher level of the log than it has, with the servers that hold it
	// back. It may be nil.
	TooLow func(what string, needs uint32) error
	// Clocks returns how far the clocks of the other servers that answer are ahead of this one's, and the number of all
	// servers. nil means not to compare them.
	Clocks func(context.Context) (ahead []time.Duration, servers int)
	// Restored says that an operator restored a snapshot just before this term.
	Restored bool
}

// Term is one period of leadership.
type Term struct {
	Config
	clock     clock
	clocks    clockCheck
	broker    *broker.Broker
	planner   *planner.Planner
	hub       *rpc.Hub
	watch     *liveness.Watch
	track     *tracker
	suspects  suspects
	history   *history
	keeps     atomic.Bool // a job has keep
	drains    *drains
	lacking   lacking
	crowded   crowded
	back      takeBacks
	tails     tails
	conflicts *conflicts
	loads     loads
	regions   *regions
	outages   outages
	listings  *listings
	triggers  *triggers

	deadlines    chan struct{} // each of size 1
	outputs      chan struct{}
	reap         chan struct{}
	compares     chan struct{}
	blames       chan struct{}
	nextDeadline atomic.Int64 // cluster time; 0 if none is known
	clockWrong   atomic.Bool  // logged already; see clockOff
	over         atomic.Bool  // Run is returning: nobody would follow up commands that are applied from now on
}

// New makes the term of a leadership that has just begun. The store must have applied everything committed before.
// Nothing runs yet.
func New(c Config) *Term {
	snap := c.Store.Snapshot()
	clock := c.beginClock(snap.TimeMs())
	t := &Term{
		Config: c, clock: clock, broker: broker.New(), track: newTracker(),
		back: newTakeBacks(), conflicts: newConflicts(),
		tails:   newTails(snap),
		regions: newRegions(snap), listings: newListings(), triggers: newTriggers(snap),
		history: newHistory(snap, clock.gap), drains: newDrains(), lacking: newLacking(),
		deadlines: make(chan struct{}, 1), outputs: make(chan struct{}, 1), reap: make(chan struct{}, 1), compares: make(chan struct{}, 1),
		blames: make(chan struct{}, 1),
	}
	t.keeps.Store(someKeep(snap))
	for r := range snap.LiveRuns() {
		for b := range snap.Backups(r.ID) {
			if n := snap.NodeByNumber(b.Node); n != nil {
				t.track.paired(r.ID, b, n.ID, "")
			}
		}
	}
	var alive []sheaf.NodeID
	for n := range snap.Nodes() {
		if n.Status == sheaf.NodeReady {
			alive = append(alive, n.ID)
		}
	}
	t.watch = liveness.NewWatch(alive, c.Lease+c.Grace)
	t.hub = rpc.NewHub(rpc.HubConfig{
		Term: c.Number, Lease: c.Lease, Log: t, Snapshot: c.Store.Snapshot, Verify: c.Log.VerifyLeader, Barrier: c.Log.Barrier,
		Renew: t.renew, NowMs: t.clock.nowMs, Observer: t, Unstarted: t.unstarted, Logger: c.Logger, Restored: c.Restored,
	})
	t.planner = planner.New(t, c.Store.Snapshot, t.placed)
	return t
}

// beginClock continues cluster time where the log left off.
func (c *Config) beginClock(logMs int64) clock {
	pace := c.Pace
	if pace == nil {
		pace = new(Pace)
	}
	start := time.Now()
	baseMs, gap, off := pace.begin(logMs, instantOf(start))
	if off != 0 {
		c.Logger.Warn("this machine's clock jumped; cluster time ignores the jump", "by", off.Round(time.Second))
	}
	if gap.long > 0 {
		c.Logger.Info("this machine's clock is far ahead of the log; retention ignores the gap", "by", gap.long.Round(time.Second))
	}
	return clock{baseMs: baseMs, start: start, gap: gap}
}

// Hub returns the term's sessions with clients.
func (t *Term) Hub() *rpc.Hub { return t.hub }

// Run leads until ctx ends, and returns once everything it started is over. It calls begun when the term accepts
// work.
func (t *Term) Run(ctx context.Context, begun func()) error {
	if t.Store.Snapshot().Cluster().ID == "" {
		if _, err := t.propose(ctx,
			&fsm.Command{Body: &fsm.Command_Bootstrap{Bootstrap: &fsm.Bootstrap{ClusterId: t.NewCluster(),
				Region: t.Region}}}); err != nil {
			return fmt.Errorf("name the cluster: %w", err)
		}
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return t.hub.Run(ctx) })
	g.Go(func() error { return t.planner.Run(ctx) })
	g.Go(func() error { return t.watch.Run(ctx, t.lost) })
	g.Go(func() error { return t.keepTime(ctx) })
	g.Go(func() error { return t.keepOutputs(ctx) })
	g.Go(func() error { return t.keepRetention(ctx) })
	g.Go(func() error { return t.keepDrains(ctx) })
	g.Go(func() error { return t.keepLacking(ctx) })
	g.Go(func() error { return t.keepSuspects(ctx) })
	g.Go(func() error { return t.keepTokens(ctx) })
	g.Go(func() error { return t.keepBack(ctx) })
	g.Go(func() error { return t.keepStanding(ctx) })
	g.Go(func() error { return t.keepTriggers(ctx) })
	g.Go(func() error { return t.keepReuse(ctx) })
	g.Go(func() error { return t.keepTails(ctx) })
	g.Go(func() error { return t.keepConflicts(ctx) })
	g.Go(func() error { return t.keepBlame(ctx) })
	g.Go(func() error { return t.keepRegions(ctx) })
	if t.Post != nil {
		g.Go(func() error { return t.keepNotices(ctx) })
	}
	if t.ListIn != nil {
		g.Go(func() error { return t.keepListings(ctx) })
	}
	if t.Supported != nil {
		g.Go(func() error { return t.keepLevel(ctx) })
	}
	for range evaluators {
		g.Go(func() error { return t.evaluate(ctx) })
	}
	t.nodesChanged()
	t.holdBack()
	poke(t.reap)
	begun()
	defer t.over.Store(true)
	return g.Wait()
}

// lost declares a node lost, so that its work goes elsewhere.
func (t *Term) lost(ctx context.Context, id sheaf.NodeID) error {
	n := t.Store.Snapshot().Node(id)
	if n == nil || n.Status == sheaf.NodeDown {
		return nil
	}
	t.Logger.Warn("node is lost: no message from it", "node", id, "for", t.Lease+t.Grace)
	t.suspects.add(id) // so that it gets none of the freed partitions
	if err := t.freeUnstarted(ctx, n); err != nil {
		t.Logger.Warn("cannot free the queue of a lost node", "node", id, "error", err)
	}
	_, err := t.propose(ctx, &fsm.Command{Body: &fsm.Command_NodeLost{NodeLost: &fsm.NodeLost{
		Node: string(id), Session: n.Session, Reason: fmt.Sprintf("not heard from for %v", t.Lease+t.Grace),
	}}})
	if err != nil {
		t.Logger.Warn("cannot declare a node lost", "node", id, "error", err)
		return err
	}
	if now := t.Store.Snapshot().Node(id); now != nil && now.Status == sheaf.NodeDown {
		t.hub.Lost(id)
		t.track.lost(id)
		t.suspects.clear(id)
		t.track.gone(id, time.Now())
		poke(t.blames)
	}
	return nil
}

// keepTime advances cluster time when a run's deadline has come, and only then.
func (t *Term) keepTime(ctx context.Context) error {
	for {
		next := t.Store.Snapshot().NextDeadlineMs()
		t.nextDeadline.Store(next)
		var due <-chan time.Time
		if next > 0 {
			due = time.After(t.clock.until(next))
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-t.deadlines:
		case <-due:
			if t.clock.nowMs() < next {
				continue // a millisecond was rounded away
			}
			if _, err := t.propose(ctx, &fsm.Command{Body: &fsm.Command_AdvanceTime{AdvanceTime: &fsm.AdvanceTime{}}}); err != nil {
				if ctx.Err() != nil {
					return ctx.Err()
				}
				t.Logger.Warn("cannot advance cluster time", "error", err)
				if !pause(ctx, retryPause) {
					return ctx.Err()
				}
			}
		}
	}
}

// Started implements rpc.Observer.
func (t *Term) Started(node sheaf.NodeID, e *wire.Executions) {
	t.track.started(node, e, time.Now())
	if r := t.live(sheaf.RunID(e.Run)); r != nil && e.Kind == wire.Kind_KIND_PARTITION {
		t.tails.add(r) // so that it is checked for slowness in time
		if r.Share != nil && t.Shares != nil {
			t.Shares.Started(r.Share.Home, e)
		}
	}
}

// Ended implements rpc.Observer.
func (t *Term) Ended(r *wire.Results, a *wire.Answers) {
	if t.track.ended(r, a, time.Now()) {
		poke(t.blames)
	}
	t.live(sheaf.RunID(r.Run))
}

// live returns a run after something was recorded about it, or nil if the run is over. Reports may arrive after the
// end, when the run was already forgotten; live then forgets it again.
func (t *Term) live(id sheaf.RunID) *state.Run {
	r := t.Store.Snapshot().Run(id)
	if r == nil || r.Status.Terminal() {
		t.tails.forget(id)
		t.track.forget(id)
		return nil
	}
	return r
}

// Pulse implements rpc.Observer. A change of a node's capacity triggers evaluations.
func (t *Term) Pulse(node sheaf.NodeID, p *wire.Pulse) {
	anew, runs := t.track.pulse(node, p, time.Now())
	for _, x := range p.Runs {
		t.live(sheaf.RunID(x.Run))
	}
	if region, ok := sheaf.RegionOfNode(node); ok && p.Outages != nil {
		t.outages.replace(region, p.Outages, time.Now())
		anew = true
	}
	if t.suspects.clear(node) || anew {
		t.nodesChanged()
		return
	}
	snap := t.Store.Snapshot()
	for _, id := range runs {
		if r := snap.Run(id); r != nil && !r.Status.Terminal() {
			t.look(r)
		}
	}
}

// Connected implements rpc.Observer.
func (t *Term) Connected(node sheaf.NodeID, connected bool) {
	t.Logger.Debug("node's session", "node", node, "open", connected)
	if region, ok := sheaf.RegionOfNode(node); ok {
		t.regions.connected(region, connected)
		t.nodesChanged()
		if connected {
			t.holdBack()
			t.tellRegion(node)
		}
		return
	}
	if connected && t.suspects.clear(node) {
		t.nodesChanged()
	}
	if connected {
		t.holdBack()
	}
	if !connected {
		t.history.gone(node)
		poke(t.reap)
	}
	t.drains.poke()
}

// Dead returns the evaluations that were set aside because they kept failing.
func (t *Term) Dead() []broker.Failed {
	d := t.broker.Dead()
	slices.SortFunc(d, func(a, b broker.Failed) int { return slices.Compare([]byte(a.Run), []byte(b.Run)) })
	return d
}

// Evaluations returns the term's evaluations, by run.
func (t *Term) Evaluations() []sheaf.Evaluation { return t.broker.Evaluations() }
