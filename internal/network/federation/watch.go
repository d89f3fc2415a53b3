package federation

import (
	"context"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// probeInterval is how often each known server is checked.
	probeInterval = 1500 * time.Millisecond
	// maxProbeInterval is the longest interval between probes of a server that has been silent for long.
	maxProbeInterval = 15 * time.Second
	// probesPerConn is how many checks use the same connection. New ones show that the server still accepts connections.
	probesPerConn = 15
	// minDiscoveryBackoff and maxDiscoveryBackoff bound the backoff between attempts to contact new servers.
	minDiscoveryBackoff = 200 * time.Millisecond
	maxDiscoveryBackoff = 15 * time.Second
	// discoveryConcurrency is how many new servers are contacted concurrently.
	discoveryConcurrency = 16
	// lookupTimeout limits the DNS lookup of an address to join.
	lookupTimeout = 2 * time.Second
)

// discoveryLoop introduces this server to others that it does not know yet: those in the configuration, those in gossip,
// and those that have called this one.
func (f *Federation) discoveryLoop(ctx context.Context) error {
	retry := 0
	logged := map[string]string{} // the last failure at each address, to log it only once
	for {
		addresses := f.unknownAddresses(ctx)
		var g errgroup.Group
		g.SetLimit(discoveryConcurrency)
		failures := make([]error, len(addresses))
		for i, address := range addresses {
			g.Go(func() error {
				failures[i] = f.discover(ctx, address)
				return nil
			})
		}
		_ = g.Wait() // they return no errors
		if ctx.Err() != nil {
			return ctx.Err()
		}
		now := map[string]string{}
		var joinErr error
		for i, address := range addresses {
			if failures[i] == nil {
				continue
			}
			err := connectError(address, failures[i])
			now[address] = err.Error()
			if sheaf.ClassOf(err) == sheaf.Conflict { // it is logged already
				continue
			}
			joinErr = err
			if now[address] != logged[address] {
				f.log.Warn("cannot join a server of the federation; trying again", "address", address, "error", withHint(err))
			}
		}
		logged = now
		f.mu.Lock()
		if withHint(joinErr) != withHint(f.joinErr) {
			f.joinErr = joinErr
			f.notifyChanged()
		}
		f.mu.Unlock()
		delay := wait.Backoff(minDiscoveryBackoff, maxDiscoveryBackoff, retry)
		delay += rand.N(delay / 4)
		retry++
		if len(logged) == 0 {
			retry, delay = 0, maxDiscoveryBackoff
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-f.wake:
		case <-time.After(delay):
		}
	}
}

// unknownAddresses returns the addresses of servers to contact.
func (f *Federation) unknownAddresses(ctx context.Context) []string {
	found := map[string]bool{}
	for _, address := range f.conf.Join {
		host, port, err := net.SplitHostPort(address)
		if err != nil {
			continue // New has checked it
		}
		lookup, cancel := context.WithTimeout(ctx, lookupTimeout)
		ips, err := net.DefaultResolver.LookupHost(lookup, host)
		cancel()
		if err != nil {
			found[address] = true // contacting it fails with the reason
			continue
		}
		for _, ip := range ips {
			found[net.JoinHostPort(ip, port)] = true
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.Copy(found, f.callbacks)
	clear(f.callbacks)
	maps.Copy(found, f.pool.addresses())
	for _, r := range f.regions {
		for _, s := range r.servers {
			delete(found, s.address)
		}
	}
	return slices.Collect(maps.Keys(found))
}

// discover introduces this server to the one at an address and begins to watch it. The other server may be known by another
// address, which it reports itself.
func (f *Federation) discover(ctx context.Context, address string) error {
	transport := f.newProbeTransport()
	defer transport.CloseIdleConnections()
	c, h, rtt, err := f.hello(ctx, transport, address)
	if err != nil {
		return err
	}
	if c.Address != address && c.Address != f.address {
		if !dialable(c.Address) {
			return conflict("correct advertise in its configuration", "server %s at %s advertises the address %q",
				c.Server, address, c.Address)
		}
		if c, h, rtt, err = f.hello(ctx, transport, c.Address); err != nil {
			return err
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if c.Address == f.address && c.Name == f.conf.Name && c.Server == f.conf.Server {
		return nil
	}
	r, err := f.acceptResponse(c, h)
	if err != nil {
		return err
	}
	if old := r.servers[c.Server]; old != nil {
		if old.address == c.Address {
			return nil
		}
		if old.reachable {
			err := conflict("give each agent its own name", "two servers of region %q are called %s: %s and %s",
				c.Name, c.Server, old.address, c.Address)
			f.recordConflict(c.Name, c.Address, err)
			return err
		}
		f.drop(r, old)
	}
	if len(r.servers) >= maxServers {
		return sheaf.TooMany.New("region \"" + c.Name + "\" has too many servers")
	}
	f.dropByAddress(c.Address)
	s := newServer(c.Server, c.Address)
	s.version, s.rtt = c.Version, rtt
	s.setReachable(true)
	s.setLeader(c.Leader)
	r.servers[c.Server] = s
	f.refresh()
	f.pool.requestJoin(s, r.name+"/"+s.name)
	f.startWatch(ctx, r, s)
	return nil
}

// startWatch starts to watch a server, until ctx is done or the server is dropped. The caller must hold f.mu.
func (f *Federation) startWatch(ctx context.Context, r *region, s *server) {
	ctx, s.stop = context.WithCancel(ctx)
	f.watchers.Go(func() { f.watch(ctx, r, s) })
}

// dropByAddress forgets the server that had an address before. The caller must hold f.mu.
func (f *Federation) dropByAddress(address string) {
	for _, r := range f.regions {
		for _, s := range r.servers {
			if s.address == address && !s.self {
				f.drop(r, s)
			}
		}
	}
}

// acceptResponse accepts the response to a hello, or records why the two servers are incompatible. The caller must hold f.mu.
func (f *Federation) acceptResponse(c serverInfo, h pki.Holder) (*region, error) {
	r, err := f.accept(c, h)
	if err != nil {
		f.recordConflict(c.Name, c.Address, err)
		return nil, err
	}
	if c.Refused != "" {
		err := conflict("", "server %s of region %q rejects this one: %s", c.Server, c.Name, c.Refused)
		r.conflict, r.conflictTime, r.conflictAddress = err, time.Now(), c.Address
		f.recordConflict(f.conf.Name, c.Address, err)
		return nil, err
	}
	for _, x := range f.regions { // conflicts with this server are solved
		if x.conflictAddress == c.Address {
			x.conflict, x.conflictAddress = nil, ""
		}
	}
	return r, nil
}

// watch checks a server until ctx is done.
func (f *Federation) watch(ctx context.Context, r *region, s *server) {
	transport := f.newProbeTransport()
	defer transport.CloseIdleConnections()
	for n := 1; ; n++ {
		f.mu.Lock()
		delay := probeInterval
		if !s.reachable {
			delay = min(max(delay, time.Since(s.since)/10), maxProbeInterval)
		}
		f.mu.Unlock()
		select {
		case <-ctx.Done():
			return
		case <-s.recheck:
		case <-time.After(delay):
		}
		if n%probesPerConn == 0 {
			transport.CloseIdleConnections()
		}
		f.probe(ctx, transport, r, s)
	}
}

func (f *Federation) probe(ctx context.Context, transport *http.Transport, r *region, s *server) {
	c, h, rtt, err := f.hello(ctx, transport, s.address)
	f.mu.Lock()
	defer f.mu.Unlock()
	if ctx.Err() != nil { // the server was dropped, or this one stops
		return
	}
	if err == nil && (c.Name != r.name || c.Server != s.name) {
		f.callbacks[s.address] = true // another server has the address now
		f.drop(r, s)
		f.refresh()
		wait.Notify(f.wake)
		return
	}
	if err == nil {
		_, err = f.acceptResponse(c, h)
	}
	if err != nil {
		if s.reachable {
			f.log.Debug("a server of the federation is not responding", "region", r.name, "server", s.name, "address", s.address,
				"error", err)
		}
		s.failure = connectError(s.address, err)
		s.setReachable(false)
		transport.CloseIdleConnections()
		f.refresh()
		return
	}
	s.version, s.rtt, s.failure = c.Version, rtt, nil
	s.setReachable(true)
	s.setLeader(c.Leader)
	f.refresh()
	f.pool.requestJoin(s, r.name+"/"+s.name)
}
