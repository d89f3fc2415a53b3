// Package consensus replicates the log of commands with raft and applies it to a state machine. It owns the raft directory: entries and
// votes have checksums, and snapshots are verified as a whole. Corruption leads to an error that names the file, never to a crash, and is
// never skipped. An entry is durable on a majority of the servers when Apply returns. Package fsm defines the meaning of the commands.
package consensus

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	autopilot "github.com/hashicorp/raft-autopilot"
	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/sheaf"

	"github.com/sheaf-run/agent/internal/network/wire"
)

// Config configures a member of the cluster.
type Config struct {
	Identity  Identity     // see ReadIdentity; in memory, Server and Region are enough
	DataDir   string       // empty keeps everything in memory
	Temporary bool         // DataDir does not outlive the process, so it is not synced
	Address   string       // host:port of this server's raft, for other servers
	Listener  net.Listener // raft's part of the RPC listener
	Machine   Machine
	Logger    *slog.Logger
	// Election is the heartbeat and election timeout; 0 means 600 ms. A machine that stalls for longer causes a change of leader.
	Election time.Duration

	// Dial connects to another server's raft; nil connects without TLS.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// BootstrapPeers returns the servers that bootstrap the cluster, including this one. Each of them must get the same list. It is called
	// in a goroutine, and only while this server does not belong to a cluster. If nil, this server bootstraps a cluster alone.
	BootstrapPeers func(ctx context.Context) ([]Peer, error)
	// Lead is called for each term that this server leads, once everything committed in earlier terms is applied. Its context ends with the
	// leadership. The server does not step down voluntarily before Lead returns.
	Lead func(ctx context.Context, term uint64) error

	// Members returns the live servers of the region, and a channel that is closed when they change. The leader adds
	// new ones to the configuration. If nil, the servers do not change, and Stats and Autopilot are not called.
	Members func() ([]Member, <-chan struct{})
	// Stats queries the server at address for the state of its log.
	Stats func(ctx context.Context, address string) (Stats, error)
	// RejectReason returns why a new server cannot join the cluster, or ""; nil accepts all.
	RejectReason func(ctx context.Context, m Member) (reason string)
	// Autopilot returns the current settings.
	Autopilot func() sheaf.Autopilot
}

// Peer is a server of the cluster.
type Peer struct {
	ID      string
	Address string // host:port of its raft
	Voter   bool
}

// Node is this server's membership in the cluster. Its methods may be called concurrently. Until Run has opened the
// log they return Unavailable.
type Node struct {
	config  Config
	raft    atomic.Pointer[raft.Raft]
	store   *checkedStore
	snaps   raft.SnapshotStore
	failed  chan error    // of size 1: the first fatal error
	stopped chan struct{} // closed when raft has shut down

	cluster      atomic.Pointer[string]
	caughtUp     atomic.Bool
	applied      atomic.Uint64 // index of the last entry that the machine has applied
	snapIndex    atomic.Uint64 // of the latest snapshot
	snapBytes    atomic.Int64
	snapshotDue  chan struct{}                       // of size 1: the log has reached its limit
	exclusiveOps chan func()                         // run while Lead is stopped
	autopilot    atomic.Pointer[autopilot.Autopilot] // while this server leads

	removal sync.Mutex // keeps a removal from coming between the check of a promotion and its change

	mu      sync.Mutex    // guards changed and changes of cluster
	changed chan struct{} // closed and replaced when the leader changes
}

// New checks the configuration. It opens nothing; Run does.
func New(c Config) (*Node, error) {
	if c.Identity.Server == "" || c.Address == "" || c.Listener == nil || c.Machine == nil || c.Logger == nil {
		return nil, errors.New("consensus: identity, address, listener, machine and logger are needed")
	}
	if c.Dial == nil {
		c.Dial = wire.Dialer{}.Raft
	}
	n := &Node{config: c, failed: make(chan error, 1), snapshotDue: make(chan struct{}, 1), changed: make(chan struct{}),
		exclusiveOps: make(chan func()), stopped: make(chan struct{})}
	n.cluster.Store(&c.Identity.Cluster)
	return n, nil
}

// Run opens the log and takes part in the cluster until ctx ends. Then it transfers leadership, if another server can take it, and closes
// the log. An error is fatal to the process, because it is unknown which data is durable.
func (n *Node) Run(ctx context.Context) error {
	closeStore, configuration, err := n.open()
	if err != nil {
		return err
	}
	defer closeStore()
	alone := n.config.BootstrapPeers == nil && configuration == nil || n.isSoleVoter(configuration, false)
	layer := &streamLayer{
		Listener: n.config.Listener, address: advertisedAddr(n.config.Address), dial: n.config.Dial,
		cluster: func() string { return *n.cluster.Load() }, join: n.SetCluster, log: n.config.Logger,
		done: make(chan struct{}),
	}
	transport := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream:  layer,
		MaxPool: maxPool, MaxRPCsInFlight: maxInFlight, Timeout: transportTimeout, Logger: raftLogger(n.config.Logger, alone),
	})
	if configuration == nil && alone {
		if err := n.bootstrapAlone(transport); err != nil {
			transport.Close()
			return err
		}
	}
	n.warnIfRemoved(configuration)
	routes := &router{
		heartbeatGuard: &heartbeatGuard{NetworkTransport: transport},
		self:           Peer{ID: n.config.Identity.Server, Address: n.config.Address},
		peers:          n.Peers,
	}
	votes := newVoteFilter(routes, n.voters, n.config.Logger)
	var trans raft.Transport = votes
	if n.isSoleVoter(configuration, alone) {
		campaign := &campaignTransport{votes, make(chan raft.RPC)}
		trans = campaign
		go campaign.forward(layer.done) // raft closes the transport at the end of its shutdown
	}
	machine := &fsmAdapter{machine: n.config.Machine, fatal: n.fatal, applied: &n.applied, onBatch: n.checkLogSize}
	r, err := raft.NewRaft(n.raftConfig(alone), machine, &logCache{store: n.store}, n.store, n.snaps, trans)
	if err != nil {
		transport.Close()
		return fmt.Errorf("start raft: %w", err)
	}
	defer close(n.stopped)
	n.raft.Store(r)

	g, gctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		select {
		case err := <-n.failed:
			return err
		case <-gctx.Done():
			return nil
		}
	})
	g.Go(func() error { return n.runSnapshots(gctx, r) })
	g.Go(func() error { return n.watchLeader(gctx, r) })
	if n.config.Members != nil {
		g.Go(func() error { return n.runRoutes(gctx, routes) })
	}
	if configuration == nil && n.config.BootstrapPeers != nil {
		g.Go(func() error { return n.bootstrap(gctx, r) })
	}
	g.Go(func() error { return n.runLeadership(gctx, r) })
	err = g.Wait()
	if r.State() == raft.Leader && n.hasOtherVoter() {
		if transferErr := r.LeadershipTransfer().Error(); transferErr != nil {
			n.config.Logger.Warn("cannot transfer leadership", "error", transferErr)
		}
	}
	if ctx.Err() != nil && n.needsShutdownSnapshot() {
		if snapErr := n.snapshot(r); snapErr != nil {
			n.config.Logger.Warn("cannot take a snapshot at shutdown", "error", snapErr)
		}
	}
	if shutdownErr := r.Shutdown().Error(); shutdownErr != nil && err == nil {
		err = fmt.Errorf("stop raft: %w", shutdownErr)
	}
	if errors.Is(err, context.Canceled) && ctx.Err() != nil {
		return nil
	}
	return err
}

// voters returns the number of voters.
func (n *Node) voters() int {
	voters := 0
	for _, p := range n.Peers() {
		if p.Voter {
			voters++
		}
	}
	return voters
}

// hasOtherVoter reports whether another voter can become the leader.
func (n *Node) hasOtherVoter() bool {
	return slices.ContainsFunc(n.Peers(), func(p Peer) bool { return p.Voter && p.ID != n.config.Identity.Server })
}

// isSoleVoter reports whether this server is the only voter.
func (n *Node) isSoleVoter(c *raft.Configuration, bootstrapped bool) bool {
	if c == nil {
		return bootstrapped
	}
	self, voters := false, 0
	for _, s := range c.Servers {
		if s.Suffrage == raft.Voter {
			voters++
			self = self || s.ID == raft.ServerID(n.config.Identity.Server)
		}
	}
	return self && voters == 1
}

// warnIfRemoved logs a warning if this server is no longer a member of its own cluster.
func (n *Node) warnIfRemoved(c *raft.Configuration) {
	if c == nil || slices.ContainsFunc(c.Servers, func(s raft.Server) bool { return s.ID == raft.ServerID(n.config.Identity.Server) }) {
		return
	}
	n.config.Logger.Warn(
		"this server was removed from its cluster, or left it: it has no vote until the leader finds it in gossip and adds it",
		"server", n.config.Identity.Server, "cluster", n.config.Identity.Cluster, "servers", len(c.Servers))
}

// open opens and checks the log and the snapshots. It returns the latest configuration, or nil for a server without a
// cluster.
func (n *Node) open() (closeAll func(), configuration *raft.Configuration, err error) {
	if n.config.DataDir == "" {
		memory := raft.NewInmemStore()
		n.store = &checkedStore{base: memory, name: "memory", fatal: n.fatal}
		n.snaps = raft.NewInmemSnapshotStore()
		return func() {}, nil, nil
	}
	dir := filepath.Join(n.config.DataDir, "raft")
	lock, err := lockDirectory(dir)
	if err != nil {
		return nil, nil, err
	}
	defer func() {
		if err != nil {
			lock.Close()
		}
	}()
	path := filepath.Join(dir, logName)
	if !n.config.Identity.Opened {
		// A crash may have left a new log that was never opened. It is empty.
		if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, nil, fmt.Errorf("create the raft log: %w", err)
		}
	} else if st, err := os.Stat(path); err != nil {
		return nil, nil, corruptionError(path, "the file", err)
	} else if st.Size() == 0 {
		return nil, nil, corruptionError(path, "the file", io.ErrUnexpectedEOF)
	}
	base, err := openLog(path, n.config.Temporary)
	if err != nil {
		return nil, nil, err
	}
	n.store = &checkedStore{base: base, name: path, fatal: n.fatal, temporary: n.config.Temporary, onConfiguration: n.writeServers}
	defer func() {
		if err != nil {
			n.store.Close()
		}
	}()
	snaps, err := openSnapshots(filepath.Join(dir, "snapshots"))
	if err != nil {
		return nil, nil, err
	}
	n.snaps = snaps
	newest, err := snaps.verifyNewest()
	if err != nil {
		return nil, nil, err
	}
	var covered uint64
	if newest != nil {
		covered = newest.Index
	}
	configuration, err = n.store.scanGuarded(covered)
	if err != nil {
		return nil, nil, err
	}
	first, err := n.store.FirstIndex()
	if err != nil {
		return nil, nil, err
	}
	if newest != nil {
		n.snapIndex.Store(newest.Index)
		n.snapBytes.Store(newest.Size)
		if configuration == nil {
			configuration = &newest.Configuration
		}
	}
	if first > covered+1 {
		return nil, nil, corruptionError(snaps.dir, "the newest snapshot",
			fmt.Errorf("it is missing: the log begins at entry %d and snapshots end at %d", first, covered))
	}
	if configuration != nil {
		n.writeServers(*configuration)
	}
	if !n.config.Identity.Opened {
		n.config.Identity.Opened = true
		if err := n.config.Identity.write(n.disk(), n.config.DataDir); err != nil {
			return nil, nil, err
		}
	}
	return func() { n.store.Close(); lock.Close() }, configuration, nil
}

// fatal stops Run with err. It ignores later errors, which follow from the first.
func (n *Node) fatal(err error) {
	select {
	case n.failed <- err:
	default:
	}
}

// SetCluster records the cluster of this server. If the server already belongs to another cluster, it returns
// ErrForeign.
func (n *Node) SetCluster(id string) error {
	if err := n.setCluster(id); err != nil {
		return err
	}
	n.NotifyChanged()
	return nil
}

// Cluster returns the ID of this server's cluster, or "" if it has none.
func (n *Node) Cluster() string { return *n.cluster.Load() }

func (n *Node) setCluster(id string) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if old := *n.cluster.Load(); old == id {
		return nil
	} else if old != "" {
		return foreignDirError(n.config.DataDir, fmt.Sprintf("it belongs to cluster %s, and its log to %s", old, id))
	}
	if err := n.writeIdentity(id, n.config.Identity.Format); err != nil {
		return err
	}
	n.cluster.Store(&id)
	return nil
}

// SetLevel records that the log is at a level. Versions that do not support it reject the data directory from then on.
func (n *Node) SetLevel(level uint32) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	format := dirFormat(level)
	if format <= n.config.Identity.Format {
		return nil
	}
	if err := n.writeIdentity(*n.cluster.Load(), format); err != nil {
		return err
	}
	n.config.Identity.Format = format
	return nil
}

// writeIdentity writes the identity with a cluster and a format. n.mu is held.
func (n *Node) writeIdentity(cluster string, format int) error {
	if n.config.DataDir == "" {
		return nil
	}
	identity := n.config.Identity
	identity.Cluster, identity.Format = cluster, format
	return identity.write(n.disk(), n.config.DataDir)
}

func crc(s string) uint32 { return crc32.Checksum([]byte(s), castagnoli) }

const (
	// maxInFlight is the maximum number of append messages in flight to a server. With raft's default of 2, its channels have no buffer. A
	// leader that was frozen then learns from one response that its term has ended, blocks forever on sending the next message, and raft
	// waits for it at shutdown.
	maxInFlight = 130
	// maxPool is the maximum number of idle connections to each server.
	maxPool = 3
	// transportTimeout limits one exchange with another server. Snapshots get more time, depending on their size.
	transportTimeout = 5 * time.Second
)
