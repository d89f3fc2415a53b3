// Package gossip implements a region's LAN pool. It knows the live agents with their roles and RPC addresses. Clients
// use it to find servers, and servers to bootstrap; it is also the first to notice that an agent died. All its
// information is only a hint: without a key any process can join, so no decision depends on gossip alone.
package gossip

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// leaveTimeout is how long a leaving member waits until its message is sent, which takes a few rounds of gossip.
	// Without the message, others detect the departure by probing.
	leaveTimeout = 500 * time.Millisecond
	// updateTimeout limits the time to send a change of this agent.
	updateTimeout = time.Second
	// A client passes news to clientFanOut members in each clientInterval, a third of a server's rate. Each member repeats each join, so
	// hundreds of clients that start together would otherwise be too busy to answer probes, and then spread false suspicions too.
	clientInterval = 400 * time.Millisecond
	clientFanOut   = 2
	// A client also probes less often, and waits longer. A late reply costs twenty further packets, which make more replies late.
	clientProbeInterval = 4 * time.Second
	clientProbeTimeout  = 2 * time.Second
	// minJoinBackoff and maxJoinBackoff bound the backoff between attempts to join. An agent that starts before
	// its servers joins within a few seconds of their start.
	minJoinBackoff = 100 * time.Millisecond
	maxJoinBackoff = 15 * time.Second
	// reclaimAfter is how long the name of a dead member stays bound to its address; 0 would mean until it is forgotten.
	// Failure detection has taken seconds by then, and the name of a live member is never released.
	reclaimAfter = time.Millisecond
)

// Config configures a pool.
type Config struct {
	Self      Member   // Name and Region are required
	Bind      string   // host:port; port 0 takes any
	Advertise string   // host:port for other agents; empty means the bound address
	Join      []string // addresses of members; empty starts a new pool
	Key       []byte   // 16, 24 or 32 bytes; empty disables encryption
	// KeyringFile stores the keys of a rotation. Once it exists, it takes precedence over Key. If empty, the keys are
	// not stored.
	KeyringFile string
	Logger      *slog.Logger // required
}

// Pool is the membership of one agent. Its methods may be called concurrently, also before and after Run.
type Pool struct {
	conf *memberlist.Config
	join []string
	log  *slog.Logger

	keyringFile string
	keyringMu   sync.Mutex // locked while keys are read or changed

	ready chan struct{} // closed once the pool listens
	tried chan struct{} // closed after the first attempt to join, or if there are no addresses to join

	mu        sync.Mutex
	self      Member
	list      *memberlist.Memberlist   // nil before Ready
	address   string                   // this agent's own address; memberlist modifies its copy while it sends a change
	members   map[string]Member        // alive, by name, this agent included
	lost      map[string]lostMember    // gone, by name
	claims    map[string]string        // by name of a live member: another address that has claimed the name
	responded map[string]bool          // addresses to join that have responded
	foreign   map[string]foreignMember // rejected agents of other clusters, by name
	responses map[string]joinResponse  // last responses to joining, by address

	joining   bool   // an attempt to join is in progress
	responder string // the member that responded it

	needsRefresh bool      // a node was not found since the last refresh
	refreshed    time.Time // when the members were last requested for that reason

	changed chan struct{} // closed and replaced when members change
	dirty   chan struct{} // of size 1: self has changed
}

// New checks the configuration. It opens nothing; Run does.
func New(c Config) (*Pool, error) {
	if c.Self.Name == "" {
		return nil, errors.New("gossip: the member has no name")
	}
	if len(c.Self.encode()) > memberlist.MetaMaxSize {
		return nil, sheaf.Invalid.New("the agent's names and addresses are too long for gossip").WithField("name").
			WithLimit(strconv.Itoa(memberlist.MetaMaxSize) + " bytes")
	}
	host, port, err := splitHostPort("gossip.bind", c.Bind)
	if err != nil {
		return nil, err
	}
	conf := memberlist.DefaultLANConfig()
	// Compression allocates 100 kB for each packet, and most packets are too short for it. All versions read both forms.
	conf.EnableCompression = false
	if c.Self.Server == "" {
		conf.GossipInterval, conf.GossipNodes = clientInterval, clientFanOut
		conf.ProbeInterval, conf.ProbeTimeout = clientProbeInterval, clientProbeTimeout
	}
	conf.Name, conf.DeadNodeReclaimTime = c.Self.Name, reclaimAfter
	conf.BindAddr, conf.BindPort, conf.AdvertisePort = host, port, port
	if c.Advertise != "" {
		conf.AdvertiseAddr, conf.AdvertisePort, err = splitHostPort("gossip.advertise", c.Advertise)
		if err != nil {
			return nil, err
		}
	}
	// The label separates pools of different regions that reach each other by accident.
	conf.Label = "sheaf/" + c.Self.Region
	if len(conf.Label) > memberlist.LabelMaxSize {
		return nil, sheaf.Invalid.Errorf("region name %q is too long", c.Self.Region).WithField("region")
	}
	if conf.Keyring, err = loadKeys(c); err != nil {
		return nil, err
	}
	p := &Pool{
		conf: conf, join: c.Join, log: c.Logger, self: c.Self, keyringFile: c.KeyringFile,
		ready: make(chan struct{}), tried: make(chan struct{}), members: map[string]Member{}, lost: map[string]lostMember{},
		responded: map[string]bool{}, foreign: map[string]foreignMember{}, responses: map[string]joinResponse{},
		claims:  map[string]string{},
		changed: make(chan struct{}), dirty: make(chan struct{}, 1),
	}
	conf.Delegate, conf.Events = delegate{p}, delegate{p}
	conf.Merge, conf.Alive, conf.Conflict = delegate{p}, delegate{p}, delegate{p}
	conf.Logger = LibraryLogger(c.Logger, errOtherCluster)
	return p, nil
}

// Run takes part in the pool until ctx is done, and then leaves it. It fails only if its address cannot be bound; it
// continues trying to join for as long as necessary.
func (p *Pool) Run(ctx context.Context) error {
	list, err := memberlist.Create(p.conf)
	if err != nil {
		return fmt.Errorf("start gossip on %s: %w", net.JoinHostPort(p.conf.BindAddr, strconv.Itoa(p.conf.BindPort)), err)
	}
	p.mu.Lock()
	p.list, p.address = list, list.LocalNode().Address() // before anything changes the node
	p.mu.Unlock()
	close(p.ready)

	g, gctx := errgroup.WithContext(ctx)
	g.Go(func() error { return p.joinLoop(gctx, list) })
	g.Go(func() error { return p.updateLoop(gctx, list) })
	<-gctx.Done()
	err = g.Wait()
	if leaveErr := list.Leave(leaveTimeout); leaveErr != nil {
		p.log.Debug("leave the gossip pool", "error", leaveErr)
	}
	if stopErr := list.Shutdown(); stopErr != nil && err == nil {
		err = fmt.Errorf("stop gossip: %w", stopErr)
	}
	if errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

// updateLoop sends changes of this agent's own entry.
func (p *Pool) updateLoop(ctx context.Context, list *memberlist.Memberlist) error {
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-p.dirty:
		}
		if err := list.UpdateNode(updateTimeout); err != nil {
			p.log.Warn("cannot announce a change of this agent in gossip", "error", err)
		}
	}
}

// Ready is closed once the pool listens, which may be before it has joined.
func (p *Pool) Ready() <-chan struct{} { return p.ready }

// Tried is closed after the first attempt to join. From then on, Members includes the agents found.
func (p *Pool) Tried() <-chan struct{} { return p.tried }

// Joins reports whether the pool has addresses to join.
func (p *Pool) Joins() bool { return len(p.join) > 0 }

// Address returns the address for others to join, "host:port". It is known after Ready.
func (p *Pool) Address() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.address
}

// Update changes this agent's own entry. Name and Region cannot change.
func (p *Pool) Update(change func(*Member)) {
	p.mu.Lock()
	before := p.self
	change(&p.self)
	p.self.Name, p.self.Region = before.Name, before.Region
	same := p.self == before
	p.mu.Unlock()
	if !same {
		wait.Notify(p.dirty)
	}
}

func splitHostPort(field, address string) (string, int, error) {
	host, portString, err := net.SplitHostPort(address)
	port, convErr := strconv.Atoi(portString)
	if err != nil || convErr != nil || port < 0 || port > 65535 {
		return "", 0, sheaf.Invalid.Errorf("invalid address %q", address).WithField(field).WithHint(`write it as "host:port"`)
	}
	if host == "" {
		host = "0.0.0.0"
	}
	return host, port, nil
}
