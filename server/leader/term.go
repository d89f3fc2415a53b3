// Package leader runs the control loops of the server that leads. Each leadership gets a new [Term], which is discarded as a whole.
// The term builds the components, starts them, and routes applied commands and clients' reports to them. Each component owns its
// state, and rebuilds it from the replicated state or from clients, so that no leader depends on the memory of its predecessor.
package leader

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/gossip"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/clock"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/leader/broker"
	"github.com/sheaf-run/agent/server/leader/conflict"
	"github.com/sheaf-run/agent/server/leader/copier"
	"github.com/sheaf-run/agent/server/leader/drain"
	"github.com/sheaf-run/agent/server/leader/liveness"
	"github.com/sheaf-run/agent/server/leader/nodehealth"
	"github.com/sheaf-run/agent/server/leader/placement"
	"github.com/sheaf-run/agent/server/leader/planner"
	"github.com/sheaf-run/agent/server/leader/reachability"
	"github.com/sheaf-run/agent/server/leader/recovery"
	"github.com/sheaf-run/agent/server/leader/rejection"
	"github.com/sheaf-run/agent/server/leader/retention"
	"github.com/sheaf-run/agent/server/leader/tail"
	"github.com/sheaf-run/agent/server/leader/tracker"
	"github.com/sheaf-run/agent/server/multiregion"
	"github.com/sheaf-run/agent/server/multiregion/link"
	"github.com/sheaf-run/agent/server/notify"
	"github.com/sheaf-run/agent/server/reuse"
	"github.com/sheaf-run/agent/server/rpc"
	"github.com/sheaf-run/agent/server/standing"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Config configures a term.
type Config struct {
	Number uint64 // raft's term
	Region string
	Log    Consensus
	Store  *state.Store
	Gossip *gossip.Pool // may be nil
	Logger *slog.Logger
	// Anchor has measured the time while this server was a follower.
	Anchor *clock.Anchor
	// Federation is nil if the region belongs to none.
	Federation link.Federation
	Admission  link.Admission

	// NewClusterID returns an ID for a cluster that has none.
	NewClusterID func() string
	// Node connects to the service of a node.
	Node func(id sheaf.NodeID) (wire.NodesClient, error)
	// ReuseNodes is for [reuse.NewAdopter].
	ReuseNodes func(context.Context, *state.Snapshot) reuse.Nodes
	Retention  retention.Policy
	// Lease is how long a node may continue working after the leader last heard from it. Grace is added before the node is declared
	// lost.
	Lease, Grace time.Duration
	// OutputsGrace is how long a node may be down before its copies are made again, and outputs that only it stores are
	// recomputed if something needs them.
	OutputsGrace time.Duration
	// Post delivers a notification to its receiver. Its error is shown to users.
	Post func(ctx context.Context, n *state.Notification) error
	// SupportedLevel returns the highest level of the log that all servers support, and a channel that is closed when that may have
	// changed.
	SupportedLevel func(context.Context) (uint32, <-chan struct{})
	// CheckPeerLevels returns an error if another server is known to be below the floor.
	CheckPeerLevels func(context.Context) error
	// LevelError returns the error for a feature that requires a higher level than the log has.
	LevelError func(feature string, required uint32) error
	// OnCopied is called with the bytes that clients have copied for a purpose. It may be nil.
	OnCopied func(purpose string, bytes uint64)
	// PeerClocks is for [clock.SkewDetector].
	PeerClocks func(context.Context) (offsets []time.Duration, servers int)
	// Restored is set if an operator restored a snapshot just before this term.
	Restored bool
}

// Term is one period of leadership. Its exported fields are the components that serve requests of the API.
type Term struct {
	control.Env
	Hub       *rpc.Hub
	Broker    *broker.Broker
	Tracker   *tracker.Tracker
	Evaluator *placement.Evaluator
	Health    *nodehealth.Monitor
	Liveness  *liveness.Monitor
	Prober    *reachability.Prober
	Copier    *copier.Copier
	Drainer   *drain.Drainer
	Recovery  *recovery.Controller
	Conflicts *conflict.Detector
	Schedules *standing.Scheduler
	Skew      *clock.SkewDetector
	Triggers  *standing.Poller
	Regions   *multiregion.Monitor
	Lister    *multiregion.Lister
	Links     *link.Links // nil outside of a federation

	rejections *rejection.Judge
	retractor  *placement.Retractor
	balancer   *placement.Balancer
	reclaimer  *placement.Reclaimer
	tails      *tail.Controller
	retention  *retention.Reaper
	adopter    *reuse.Adopter
	deadlines  *deadlineTimer
	raiser     *levelRaiser

	config     Config
	components []component
	stopped    atomic.Bool // Run has returned: nothing would follow up commands that are applied from now on
}

// component is a control loop that runs until ctx is done.
type component interface {
	Run(ctx context.Context) error
}

// New returns the term of a leadership that has just begun. The store must have applied everything committed before. Nothing runs yet.
func New(c Config) *Term {
	t := &Term{config: c, Broker: broker.New()}
	env := control.Env{Snapshot: c.Store.Snapshot, Log: t, Clock: startClock(c), Logger: c.Logger}
	t.Env = env
	t.raiser = &levelRaiser{control.NewLoop(env),
		func(ctx context.Context) (uint32, <-chan struct{}) { return t.config.SupportedLevel(ctx) }}
	t.Tracker = tracker.New(env.Snapshot)
	t.rejections = rejection.NewJudge(env.Snapshot, func(snap *state.Snapshot, r *state.Run) []sheaf.NodeID {
		return t.Evaluator.Preparers(snap, r)
	})
	var federation string
	if c.Federation != nil {
		federation = c.Federation.Name()
	}
	t.Hub = rpc.NewHub(rpc.HubConfig{
		Term: c.Number, Lease: c.Lease, Log: t, Snapshot: env.Snapshot, Verify: c.Log.VerifyLeader, Barrier: c.Log.Barrier,
		Renew: t.renew, NowMs: env.Clock.NowMs, Observer: t, Unstarted: t.Tracker.Unstarted, Logger: c.Logger, Restored: c.Restored,
		Holders: func(snap *state.Snapshot) []*state.Node { return t.Evaluator.Holders(snap) }, Rejections: t.rejections,
		AwaitSeal: func(ctx context.Context, req *wire.SealResultRequest) *fsm.SealResult {
			return t.Copier.AwaitSeal(ctx, req)
		},
		CheckListing: func(ctx context.Context, r *state.Run) error {
			return placement.CompareUnshared(ctx, env.Snapshot(), r, c.Node)
		},
		SparesOldStamps: func(snap *state.Snapshot, r *state.Run) bool { return reuse.SparesOldStamps(c.Store, snap, r.Job, r) },
		Federation:      federation, ConnectRegion: func(region string) (*grpc.ClientConn, error) { return c.Federation.Connect(region) },
	})
	plans := planner.New(t, env.Snapshot, t.placed)
	t.Liveness = liveness.NewMonitor(env, liveness.Config{
		Timeout: c.Lease + c.Grace, Hub: t.Hub, Gossip: c.Gossip, Unstarted: t.Tracker.Unstarted, OnLost: t.nodeLost,
		OnBack: t.nodesChanged,
	})
	t.Health = nodehealth.NewMonitor(env, t.nodesChanged)
	t.Prober = reachability.NewProber(env, c.Node, t.nodesChanged)
	t.Regions = multiregion.NewMonitor(env, t.Hub.Connected)
	t.Lister = multiregion.NewLister(env, t.Hub, c.Federation)
	t.Evaluator = &placement.Evaluator{
		Env: env, Broker: t.Broker, Planner: plans, Tracker: t.Tracker, Health: t.Health, Regions: t.Regions, Lister: t.Lister,
		Suspected: t.Liveness.Suspected, Prober: t.Prober, OutputsGrace: c.OutputsGrace, Federation: federation,
		WantDisk: t.Hub.WantDisk,
	}
	t.reclaimer = placement.NewReclaimer(t.Evaluator, t.Hub)
	t.retractor = placement.NewRetractor(env, t.Hub, t.Regions)
	t.Evaluator.Limiter, t.Evaluator.Preemptor = placement.NewLimiter(t.Evaluator, t.retractor), placement.NewPreemptor(t.Evaluator, t.Hub)
	t.balancer = placement.NewBalancer(t.Evaluator, t.Hub)
	t.tails = tail.New(env, t.Hub, t.Tracker, t.Evaluator, plans)
	t.Copier = copier.New(env, copier.Config{
		Hub: t.Hub, Condition: t.conditionAsTarget, Needed: standing.NeededRuns, Node: c.Node, Barrier: c.Log.Barrier,
		Grace: c.OutputsGrace, OnMissing: t.OutputsMissing, OnPlanned: t.wakeDrainer, OnCopied: c.OnCopied,
	})
	t.Drainer = drain.New(env, t.Hub, t.Copier)
	t.Conflicts = conflict.NewDetector(env, c.Node)
	t.adopter = reuse.NewAdopter(env, c.Store, c.ReuseNodes, t.Lister.Probe)
	t.Skew = &clock.SkewDetector{Peers: c.PeerClocks, Logger: env.Logger}
	t.Triggers = standing.NewPoller(env, t.Skew, standing.Cluster{
		Node: c.Node, Grant: t.Hub.Grant, FindReader: t.Evaluator.FindReader, Federation: c.Federation, OutputsGrace: c.OutputsGrace,
	})
	t.retention = retention.New(env, t.Hub, c.Retention, standing.NeededRuns)
	t.Schedules = standing.NewScheduler(env, t.Skew, t.Triggers, t.Tracker.HasRunning)
	t.deadlines = &deadlineTimer{Loop: control.NewLoop(env)}
	if c.Federation != nil {
		t.Links = link.New(link.Config{Federation: c.Federation, Log: t, Store: c.Store, Placement: t.Evaluator, Admission: c.Admission,
			Planner: plans, Queues: t.reclaimer, Logger: c.Logger})
		t.components = []component{t.Links, t.Lister, t.reclaimer}
	}
	t.Recovery = recovery.New(env, t.Hub, t.Regions, t.Links, c.OutputsGrace)
	t.components = append(t.components,
		t.Hub, plans, t.Liveness, t.Health, t.Regions, t.Evaluator, t.retractor, t.tails, t.Drainer, t.Conflicts, t.retention, t.adopter,
		&standing.Pruner{Loop: control.NewLoop(env)},
		t.Triggers, t.Schedules, t.deadlines, t.Recovery, t.Evaluator.Limiter, t.Evaluator.Preemptor, t.balancer, t.Prober,
		notify.NewDispatcher(env, c.Post), tokenReaper{env}, grantReaper{env}, t.Copier,
		&nodeReaper{control.NewLoop(env)}, t.raiser,
		&placement.StuckWatcher{Loop: control.NewLoop(env), Evaluator: t.Evaluator},
		&rejection.Watcher{Loop: control.NewLoop(env), Judge: t.rejections},
	)
	return t
}

// conditionAsTarget implements [copier.Cluster.Condition].
func (t *Term) conditionAsTarget(n *state.Node) (isUsable bool, problem string) {
	switch {
	case !t.Hub.Connected(n.ID):
		return false, ""
	case t.Prober.Status(&n.Node).Problem != "":
		return false, "cannot be reached"
	case t.Tracker.Rejection(n.ID) != "":
		return false, "takes no work: " + t.Tracker.Rejection(n.ID)
	}
	return !t.Liveness.Suspected(n.ID), ""
}

func (t *Term) wakeDrainer() {
	if t.Drainer.Active() {
		t.Drainer.Wake()
	}
}

// startClock continues cluster time where the log left off.
func startClock(c Config) *clock.Clock {
	clusterTime, jump := c.Anchor.Start(c.Store.Snapshot().TimeMs(), clock.Now())
	if jump != 0 {
		c.Logger.Warn("this machine's clock jumped; cluster time ignores the jump", "by", jump.Round(time.Second))
	}
	if gap := clusterTime.Gap.Length; gap > 0 {
		c.Logger.Info("this machine's clock is far ahead of the log; retention ignores the gap", "by", gap.Round(time.Second))
	}
	return clusterTime
}

// Run leads until ctx is done, and returns once all components have stopped. It calls ready when the term accepts work.
func (t *Term) Run(ctx context.Context, ready func()) error {
	if err := t.prepareLog(ctx); err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	for _, c := range t.components {
		g.Go(func() error { return c.Run(ctx) })
	}
	for n := range t.Snapshot().Nodes() {
		if n.Status == sheaf.NodeReady {
			t.Prober.Watch(n.ID)
		}
	}
	t.nodesChanged()
	t.retractor.CheckAll()
	t.retention.Wake()
	ready()
	defer t.stopped.Store(true)
	return g.Wait()
}

// prepareLog names a new cluster, and raises the log to the floor, which all components assume. If that would halt another server, it
// writes nothing.
func (t *Term) prepareLog(ctx context.Context) error {
	isBelowFloor := t.Snapshot().Level() < level.Floor
	if isBelowFloor {
		if err := t.config.CheckPeerLevels(ctx); err != nil {
			return err
		}
	}
	if t.Snapshot().Cluster().ID == "" {
		if _, err := t.Propose(ctx, &fsm.Bootstrap{ClusterId: t.config.NewClusterID(), Region: t.config.Region}); err != nil {
			return fmt.Errorf("name the cluster: %w", err)
		}
	}
	if !isBelowFloor {
		return nil
	}
	supported, _ := t.raiser.supported(ctx)
	return raiseLevel(ctx, t.Env, max(supported, level.Floor))
}
