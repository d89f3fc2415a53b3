// Package server implements the server role of an agent. A server is a member of a raft cluster that stores the state
// of a region's runs; the leader also schedules them. This package connects the packages below it, which can be tested
// separately.
package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/internal/network/gossip"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/server/clock"
	"github.com/sheaf-run/agent/server/consensus"
	"github.com/sheaf-run/agent/server/events"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/gateway"
	"github.com/sheaf-run/agent/server/leader"
	"github.com/sheaf-run/agent/server/leader/liveness"
	"github.com/sheaf-run/agent/server/leader/retention"
	"github.com/sheaf-run/agent/server/multiregion/relay"
	"github.com/sheaf-run/agent/server/notify"
	"github.com/sheaf-run/agent/server/rpc"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Config configures a server.
type Config struct {
	ID        string // unique among the servers; stable across restarts
	Region    string
	DataDir   string // absolute; empty keeps everything in memory
	Temporary bool   // DataDir does not outlive the process
	Address   string // host:port of the RPC listener, for other agents; raft shares it
	Expect    int    // number of servers that bootstrap a cluster together; 1 bootstraps one alone, 0 waits to be added to one

	Raft   net.Listener // raft's part of the RPC listener: wire.Mux.Raft
	Dialer wire.Dialer  // to nodes and to other servers; the zero value connects without TLS
	Gossip *gossip.Pool // run by the agent
	Logger *slog.Logger // nil discards the messages

	Retention Retention
	Heartbeat Heartbeat
	Election  time.Duration // see consensus.Config

	Keys rpc.Keys // for secrets, called for each use; nil rejects secrets
	// Notify lists the hosts to which notifications of jobs may go.
	Notify notify.Hosts
	ACL    bool // the API checks tokens
	// MaxLevel keeps the log of the cluster at this level or below; see package level. nil allows every level.
	MaxLevel *int
	// AuditJoin records that a transient client has joined or was rejected. It may be nil.
	AuditJoin func(gateway.Attempt)
	// Signing is nil in a cluster whose operator signs the certificates.
	Signing *Signing
}

// Check returns the errors of New that do not depend on the content of the data directory.
func (c Config) Check() error {
	if c.DataDir != "" && !filepath.IsAbs(c.DataDir) {
		return sheaf.Invalid.Errorf("data directory %q is not absolute", c.DataDir).WithField("data_dir").
			WithHint("write an absolute path, such as /var/lib/sheaf")
	}
	_, err := ownLevel(c.MaxLevel)
	return err
}

// Heartbeat defines when a node counts as lost. Zero fields use the defaults.
type Heartbeat struct {
	Lease   time.Duration // how long a silent node may start new executions (9 s)
	Grace   time.Duration // added to the lease before the node is declared lost (3 s)
	Outputs time.Duration // after that, until outputs that are needed and only there are recomputed (5 min)
}

// Retention defines how long finished runs are kept. Zero fields use the defaults.
type Retention struct {
	Runs int           // maximum number (1000)
	Age  time.Duration // maximum age (7 days)
	// MinAge is how long every run is kept, whatever their number (1 minute), so that its submitter can read the
	// result.
	MinAge time.Duration

	isAgeStated bool
}

// Defaults of Retention.
const (
	defaultMaxRuns = 1000
	defaultMaxAge  = 7 * 24 * time.Hour
	defaultMinAge  = time.Minute
	// defaultOutputsGrace is long enough for a machine to restart.
	defaultOutputsGrace = 5 * time.Minute
)

// Server is a server of the region. Its methods may be called concurrently, also before Run.
type Server struct {
	config     Config
	store      *state.Store
	node       *consensus.Node
	service    *rpc.Service
	events     *events.Log
	timings    *timings
	copied     *prometheus.CounterVec
	requesters *requesters
	nodes      *rpc.Nodes
	gateway    *gateway.Gateway
	peers      *peers
	progress   progressCache

	poster *notify.Poster

	anchor          clock.Anchor
	term            atomic.Pointer[leader.Term] // set while this server leads and accepts work
	levels          *levelTracker
	regions         federationState
	identityChanged chan struct{} // of size 1: the cluster's ID or the level in the log has changed

	restored atomic.Bool // an operator is restoring a snapshot; the next term begins with it

	waitReason      atomic.Pointer[string] // why the server does not belong to a cluster yet
	previousAddress string                 // the address at which the data directory was last used, if it differs

	ready     chan struct{}
	readyOnce sync.Once
}

// New checks the configuration and the data directory, and takes ownership of an empty one. It starts nothing.
func New(c Config) (*Server, error) {
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	r, h := &c.Retention, &c.Heartbeat
	r.isAgeStated = r.Age != 0
	r.Runs, r.Age, r.MinAge = cmp.Or(r.Runs, defaultMaxRuns), cmp.Or(r.Age, defaultMaxAge), cmp.Or(r.MinAge, defaultMinAge)
	h.Lease, h.Grace, h.Outputs = cmp.Or(h.Lease, liveness.Lease), cmp.Or(h.Grace, liveness.Grace), cmp.Or(h.Outputs, defaultOutputsGrace)
	if err := c.Check(); err != nil {
		return nil, err
	}
	s := &Server{config: c, peers: newPeers(c.Dialer), events: events.New(), timings: newTimings(), copied: newCopiedCounter(),
		requesters: newRequesters(), poster: notify.NewPoster(c.Notify), identityChanged: make(chan struct{}, 1),
		ready: make(chan struct{})}
	s.nodes = rpc.NewNodes(c.Dialer, func(node sheaf.NodeID) {
		if t := s.term.Load(); t != nil {
			t.Prober.Recheck(node, false)
		}
	})
	own, err := ownLevel(c.MaxLevel)
	if err != nil {
		return nil, err
	}
	s.levels = newLevelTracker(own)
	identity := consensus.Identity{Server: c.ID, Region: c.Region}
	var chunks state.ChunkStore = new(state.MemoryChunks)
	if c.DataDir != "" {
		var disk *durable.Disk
		if c.Temporary {
			disk = durable.Temporary()
		}
		if identity, err = consensus.ReadIdentity(disk, c.DataDir, c.ID, c.Region); err != nil {
			return nil, err
		}
		if chunks, err = state.OpenFileChunks(disk, filepath.Join(c.DataDir, "manifests")); err != nil {
			return nil, fmt.Errorf("open the shard manifests: %w", err)
		}
	} else if identity.Server == "" {
		identity.Server = consensus.NewID()
	}
	s.config.ID = identity.Server
	s.store = state.New(chunks)
	conf := consensus.Config{
		Identity: identity, DataDir: c.DataDir, Temporary: c.Temporary, Address: c.Address, Listener: c.Raft,
		Machine: newMachine(s), Logger: c.Logger, Election: c.Election, Lead: s.runTerm, Dial: c.Dialer.Raft,
	}
	if c.Expect != 1 || c.Gossip != nil && c.Gossip.Joins() {
		if c.Gossip == nil {
			return nil, errors.New("server: servers find each other by gossip, and there is none")
		}
		conf.BootstrapPeers = s.awaitBootstrapPeers
	}
	if c.Gossip != nil {
		conf.Members, conf.Stats, conf.RejectReason, conf.Autopilot = s.gossipMembers, s.peerStats, s.joinRejection,
			func() sheaf.Autopilot {
				return s.store.Snapshot().Operator().Autopilot
			}
		s.announceCluster(identity.Cluster)
		if last := consensus.LastAddress(c.DataDir, identity.Server); last != "" && last != c.Address {
			s.previousAddress = last
			c.Gossip.Update(func(m *gossip.Member) { m.Server = "" })
		}
	}
	if s.node, err = consensus.New(conf); err != nil {
		return nil, err
	}
	s.service = rpc.NewService(c.Region, s.currentHub, s.awaitElection, s.node.LeaderTerm, s.store, s.keys)
	s.gateway = s.newGateway()
	return s, nil
}

// Register adds the services for clients and other servers to the agent's RPC server.
func (s *Server) Register(r grpc.ServiceRegistrar) {
	wire.RegisterServersServer(r, s.service)
	wire.RegisterPeersServer(r, peerService{server: s})
	wire.RegisterRelaysServer(r, s.relays())
}

func (s *Server) relays() wire.RelaysServer {
	return &relay.Clients{Snapshot: s.store.Snapshot, Region: s.connectRegion}
}

// Run takes part in the cluster until ctx ends. An error is fatal for the process.
func (s *Server) Run(ctx context.Context) error {
	defer s.poster.Close()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		if err := s.checkMoved(ctx); err != nil || ctx.Err() != nil {
			return err
		}
		return s.node.Run(ctx)
	})
	g.Go(func() error { return s.nodes.Run(ctx) })
	g.Go(func() error { return s.peers.run(ctx) })
	g.Go(func() error { return s.watchCluster(ctx) })
	g.Go(func() error { return s.watchDuplicates(ctx) })
	return g.Wait()
}

// watchCluster records the cluster and the level of the log in the data directory, and when the server is ready.
func (s *Server) watchCluster(ctx context.Context) error {
	for {
		changed := s.node.Changed()
		s.announceCluster(s.node.Cluster())
		if address, self := s.node.Leader(); address != "" && (!self || s.term.Load() != nil) {
			s.readyOnce.Do(func() { close(s.ready) })
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-s.identityChanged:
			snap := s.store.Snapshot()
			if err := s.node.SetCluster(snap.Cluster().ID); err != nil {
				return err
			}
			if err := s.node.SetLevel(snap.Level()); err != nil {
				return err
			}
			s.node.NotifyChanged()
		}
	}
}

// announceCluster announces this server's cluster in gossip.
func (s *Server) announceCluster(id string) {
	if s.config.Gossip != nil && id != "" {
		s.config.Gossip.Update(func(m *gossip.Member) { m.Cluster = id })
	}
}

// runTerm does the work of a term.
func (s *Server) runTerm(ctx context.Context, number uint64) error {
	c, restored := &s.config, s.restored.Load()
	t := leader.New(leader.Config{
		Number: number, Region: c.Region, Log: attributedLog{s.node, s.requesters}, Store: s.store, Gossip: c.Gossip, Logger: c.Logger,
		Anchor: &s.anchor, Federation: s.regions.peers, NewClusterID: consensus.NewID, Node: s.Node, Post: s.postNotification,
		Retention: retention.Policy{MaxRuns: c.Retention.Runs, MaxAge: c.Retention.Age, MinAge: c.Retention.MinAge,
			IsAgeStated: c.Retention.isAgeStated},
		Lease: c.Heartbeat.Lease, Grace: c.Heartbeat.Grace, OutputsGrace: c.Heartbeat.Outputs,
		SupportedLevel: s.supportedLevel, LevelError: s.levelError, PeerClocks: s.peerClocks, Restored: restored,
		ReuseNodes: s.reuseNodes, Admission: s.regions.admission, CheckPeerLevels: s.checkPeerLevels,
		OnCopied: func(purpose string, bytes uint64) { s.copied.WithLabelValues(purpose).Add(float64(bytes)) },
	})
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer func() {
		s.term.Store(nil)
		s.node.NotifyChanged()
		cancel()
		wg.Wait()
	}()
	return t.Run(ctx, func() {
		s.restored.CompareAndSwap(restored, false) // a term that fails earlier leaves it to the next
		s.term.Store(t)
		s.node.NotifyChanged()
		wg.Go(func() { s.replicateACLs(ctx, t) })
		wg.Go(func() {
			s.gateway.Lead(ctx, gateway.Leader{NowMs: t.Clock.NowMs, Verify: s.node.VerifyLeader, Leave: t.Liveness.Leave})
		})
	})
}

// currentTerm returns the current term, or an error that names the leader.
func (s *Server) currentTerm() (*leader.Term, error) {
	if t := s.term.Load(); t != nil {
		return t, nil
	}
	return nil, s.node.NotLeader()
}

func (s *Server) awaitElection(ctx context.Context) {
	s.node.AwaitElection(ctx, func() bool { return s.term.Load() != nil })
}

func (s *Server) currentHub() (*rpc.Hub, error) {
	t, err := s.currentTerm()
	if err != nil {
		return nil, err
	}
	return t.Hub, nil
}

// machine adapts package fsm's state machine to consensus. It also notifies the server when the log names the cluster or
// changes its level.
type machine struct {
	fsm       *fsm.Machine
	server    *Server
	requester string // who requested the command that is being applied
	cluster   state.Cluster
	level     uint32
}

func newMachine(s *Server) *machine {
	m := &machine{fsm: fsm.New(s.store), server: s}
	m.fsm.Observe(func(a fsm.AppliedEntry) {
		s.events.AppliedFor(m.requester, a)
		if s.IsLeader() {
			s.timings.observe(a)
		}
	})
	return m
}

// Configured implements consensus.Configured.
func (m *machine) Configured(index uint64, servers []consensus.Peer) {
	var list []events.Server
	for _, p := range servers {
		list = append(list, events.Server{ID: p.ID, Address: p.Address, Voter: p.Voter})
	}
	m.server.events.Configured(index, list)
	m.server.levels.serversChanged()
}

func (m *machine) Apply(index uint64, command []byte) (any, error) {
	m.requester = m.server.requesters.lookup(command)
	reply, err := m.fsm.Apply(index, command)
	if err != nil {
		return nil, err
	}
	m.server.anchor.Observe(m.fsm.Store().Snapshot().TimeMs(), clock.Now())
	m.notifyIdentity()
	return reply, nil
}

func (m *machine) Image() (consensus.Image, error) { return m.fsm.Image(), nil }

func (m *machine) Restore(r io.Reader) error {
	if err := m.fsm.Restore(r); err != nil {
		return err
	}
	m.server.events.Restored(m.fsm.Store().Snapshot())
	m.notifyIdentity()
	return nil
}

func (m *machine) notifyIdentity() {
	snap := m.fsm.Store().Snapshot()
	if cluster := snap.Cluster(); cluster.ID == "" || cluster == m.cluster && snap.Level() == m.level {
		return
	}
	m.cluster, m.level = snap.Cluster(), snap.Level()
	wait.Notify(m.server.identityChanged)
}
