// Package federation connects the servers of all regions. They discover each other in a gossip pool of their own, and probe each other
// every few seconds. One port carries the pool, the HTTP API for other regions and gRPC services between regions.
//
// Gossip only supplies addresses. A server belongs to a region once it has responded over a connection that its
// certificate secures, and its response does not contradict what is known about that region.
package federation

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
	"golang.org/x/net/netutil"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxRegions and maxServers limit how many regions, and how many servers of each, are known.
	maxRegions = 64
	maxServers = 32
	// maxConnections limits the connections to the port. HTTP/1.1 needs one for each concurrent request.
	maxConnections = 8192
)

// Config configures a federation.
type Config struct {
	Name    string        // of this region in the federation
	Region  string        // its own name, the one in its certificates
	Cluster func() string // ID of this server's cluster; "" while it has none
	Server  string        // name of this server, as in its certificate
	Version string        // of the program
	// Authoritative is the region whose access rules apply everywhere; default Name. All regions must name the same one.
	Authoritative string
	Join          []string   // host:port of servers in other regions; names are looked up again for every attempt
	Keys          [][]byte   // gossip keys: the first one encrypts, all decrypt; empty disables encryption
	Trust         *pki.Trust // nil: no TLS
	Sockets       Sockets    // from Listen
	Advertise     string     // IP address that others dial; default: the one that Sockets are bound to
	// KnownFile stores the known regions, so that a restarted server finds them again. If empty, they are not stored.
	KnownFile string
	Logger    *slog.Logger
}

// Federation is this server's part in the federation. Its methods may be called concurrently, also before Run.
type Federation struct {
	conf    Config
	log     *slog.Logger
	address string // for others to dial

	port      *wire.Port
	pool      *pool
	api       http.Handler // handles requests of other regions; nil before Serve
	services  *grpc.Server
	transport *http.Transport // to the HTTP APIs of other regions

	conns *sync.Map // its keys are weak pointers to all TLS connections

	watchers sync.WaitGroup // the loops that watch servers
	wake     chan struct{}  // of size 1: there may be new servers to discover
	dirty    chan struct{}  // of size 1: this server's entry in gossip has changed

	mu        sync.Mutex
	isLeader  bool
	closed    bool // the connections to other regions are closed
	regions   map[string]*region
	callbacks map[string]bool // addresses of servers that have called this one
	changed   chan struct{}   // closed and replaced when List changes
	logged    map[string]bool // conflicts
	joinErr   error           // why a server could not be contacted at the last attempt
}

// New checks the configuration. It takes ownership of the sockets if it succeeds.
func New(c Config) (*Federation, error) {
	if err := sheaf.CheckName("federation", c.Name); err != nil {
		return nil, err
	}
	c.Authoritative = cmp.Or(c.Authoritative, c.Name)
	if err := sheaf.CheckName("authoritative region", c.Authoritative); err != nil {
		return nil, err
	}
	for _, address := range c.Join {
		if err := checkJoin(address); err != nil {
			return nil, err
		}
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	host, port, err := net.SplitHostPort(c.Sockets.Streams.Addr().String())
	if err != nil {
		return nil, err
	}
	f := &Federation{
		conf: c, log: c.Logger, address: net.JoinHostPort(cmp.Or(c.Advertise, host), port),
		wake: make(chan struct{}, 1), dirty: make(chan struct{}, 1), conns: &sync.Map{},
		regions: map[string]*region{}, callbacks: map[string]bool{}, changed: make(chan struct{}), logged: map[string]bool{},
	}
	f.port = f.newPort(netutil.LimitListener(c.Sockets.Streams, maxConnections))
	f.transport = f.newTransport()
	f.services = f.newServices()
	if f.pool, err = newPool(f); err != nil {
		return nil, err
	}
	own := &region{name: c.Name, region: c.Region, self: true, servers: map[string]*server{}}
	if c.Trust != nil {
		own.caIDs = c.Trust.OwnCAIDs()
	}
	own.servers[c.Server] = &server{name: c.Server, address: f.address, version: c.Version, self: true, reachable: true,
		down: make(chan struct{})}
	f.regions[c.Name] = own
	if err := f.loadKnown(); err != nil {
		return nil, err
	}
	f.refresh()
	return f, nil
}

func checkJoin(address string) error {
	host, port, err := net.SplitHostPort(address)
	if err != nil || host == "" || port == "" {
		return sheaf.Invalid.New("invalid address \"" + address + "\"").WithField("federation.join").WithHint(`write it as "host:7613"`)
	}
	return nil
}

// Serve sets the handler of requests from other regions. Call it before Run.
func (f *Federation) Serve(api http.Handler) { f.api = api }

// Run takes part in the federation until ctx is done, and then leaves it. It fails only if the port cannot be used.
func (f *Federation) Run(ctx context.Context) error {
	list, err := f.pool.start()
	if err != nil {
		return errors.Join(err, f.conf.Sockets.Close())
	}
	g, ctx := errgroup.WithContext(ctx)
	f.mu.Lock()
	for _, r := range f.regions {
		for _, s := range r.servers {
			if !s.self {
				f.startWatch(ctx, r, s)
				wait.Notify(s.recheck)
			}
		}
	}
	f.mu.Unlock()
	g.Go(func() error { return f.port.Run(ctx) })
	g.Go(func() error { return f.serveHTTP(ctx) })
	g.Go(func() error { return f.serveServices(ctx) })
	g.Go(func() error { return f.discoveryLoop(ctx) })
	g.Go(func() error { return f.announceLoop(ctx, list) })
	g.Go(func() error { return f.pool.joinLoop(ctx, list) })
	<-ctx.Done()
	f.pool.leave(list)
	err = g.Wait()
	f.watchers.Wait()
	f.disconnect()
	f.saveKnown()
	if errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

// Name returns the name of this region in the federation.
func (f *Federation) Name() string { return f.conf.Name }

// Authoritative returns the name of the region whose access rules apply everywhere.
func (f *Federation) Authoritative() string { return f.conf.Authoritative }

// Address returns the address for others to join, "host:port".
func (f *Federation) Address() string { return f.address }

// Changed returns a channel that is closed when a region comes or goes, can be reached or no longer, or has another
// leader, other servers or another error. Call it before List, so that no change is missed.
func (f *Federation) Changed() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.changed
}

// Lead records whether this server leads its region.
func (f *Federation) Lead(isLeader bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.isLeader == isLeader {
		return
	}
	f.isLeader = isLeader
	f.regions[f.conf.Name].servers[f.conf.Server].setLeader(isLeader)
	f.refresh()
	wait.Notify(f.dirty)
}

// Forget removes a region that cannot be reached. Another cluster may then use its name.
func (f *Federation) Forget(name string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	r := f.regions[name]
	switch {
	case r == nil:
		return f.unknownRegion(name)
	case r.self:
		return sheaf.Conflict.New("region \"" + name + "\" is this one").WithHint("remove the federation block from its configuration")
	case r.reachable:
		return sheaf.Conflict.New("region \"" + name + "\" can still be reached").
			WithHint("stop its servers, or remove the federation block from their configuration")
	}
	f.remove(r)
	return nil
}

// remove forgets a region. The caller must hold f.mu.
func (f *Federation) remove(r *region) {
	for _, s := range r.servers {
		f.drop(r, s)
	}
	delete(f.regions, r.name)
	if r.services.conn != nil {
		go r.services.conn.Close()
	}
	f.notifyChanged()
}

// unknownRegion returns the error for a region that is not known. The caller must hold f.mu.
func (f *Federation) unknownRegion(name string) error {
	err := sheaf.NotFound.New("region \"" + name + "\" is not known").WithField("region").
		WithHint("known: " + strings.Join(slices.Sorted(maps.Keys(f.regions)), ", "))
	if problem := f.regions[f.conf.Name].recentConflict(); problem != nil {
		err.Err = problem
	}
	return err
}

// announceLoop sends changes of this server to the gossip pool, and stores changes of the regions. Its cluster may get
// an ID at any time.
func (f *Federation) announceLoop(ctx context.Context, list *memberlist.Memberlist) error {
	const (
		pollInterval  = time.Second
		updateTimeout = time.Second
	)
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	cluster, changed := "", f.Changed()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-f.dirty:
		case <-tick.C:
			f.mu.Lock()
			f.refresh() // conflicts end by themselves
			f.mu.Unlock()
			select {
			case <-changed:
				changed = f.Changed()
				f.saveKnown()
			default:
			}
			if f.conf.Cluster() == cluster {
				continue
			}
			cluster = f.conf.Cluster()
		}
		if err := list.UpdateNode(updateTimeout); err != nil {
			f.log.Debug("announce a change of this server to other regions", "error", err)
		}
	}
}
