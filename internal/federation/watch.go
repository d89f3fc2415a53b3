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

	"github.com/sheaf-run/agent/internal/pki"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// checkEvery is how often each known server is checked.
	checkEvery = 1500 * time.Millisecond
	// checkSilent is the longest pause between checks of a server that has been silent for long.
	checkSilent = 15 * time.Second
	// freshEvery is how many checks use the same connection. New ones show that the server still accepts connections.
	freshEvery = 15
	// meetFirst and meetMax are the shortest and longest pause between attempts to meet new servers.
	meetFirst = 200 * time.Millisecond
	meetMax   = 15 * time.Second
	// meetAtOnce is how many new servers are met at once.
	meetAtOnce = 16
	// lookupTimeout limits the DNS lookup of an address to join.
	lookupTimeout = 2 * time.Second
)

// keepMeeting introduces this server to others that it does not know yet: those in the configuration, those in gossip,
// and those that have called this one.
func (f *Federation) keepMeeting(ctx context.Context) error {
	pause := meetFirst
	said := map[string]string{} // the last failure at each address, to log it only once
	for {
		addresses := f.strangers(ctx)
		var g errgroup.Group
		g.SetLimit(meetAtOnce)
		failures := make([]error, len(addresses))
		for i, address := range addresses {
			g.Go(func() error {
				failures[i] = f.meet(ctx, address)
				return nil
			})
		}
		_ = g.Wait() // they return no errors
		if ctx.Err() != nil {
			return ctx.Err()
		}
		now := map[string]string{}
		var unmet error
		for i, address := range addresses {
			if failures[i] == nil {
				continue
			}
			err := unreached(address, failures[i])
			if now[address] = err.Error(); sheaf.ClassOf(err) == sheaf.Conflict { // it is logged already
				continue
			}
			unmet = err
			if now[address] != said[address] {
				f.log.Warn("cannot join a server of the federation; trying again", "address", address, "error", withRemedy(err))
			}
		}
		said = now
		f.mu.Lock()
		if withRemedy(unmet) != withRemedy(f.unmet) {
			f.unmet = unmet
			f.tellChanged()
		}
		f.mu.Unlock()
		wait := pause + rand.N(pause/4)
		if pause = min(2*pause, meetMax); len(said) == 0 {
			pause, wait = meetFirst, meetMax
		}
		timer := time.NewTimer(wait)
		select {
		case <-ctx.Done():
			timer.Stop()
			return ctx.Err()
		case <-f.wake:
			timer.Stop()
		case <-timer.C:
		}
	}
}

// strangers returns the addresses of servers to meet.
func (f *Federation) strangers(ctx context.Context) []string {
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
			found[address] = true // meeting it fails with the reason
			continue
		}
		for _, ip := range ips {
			found[net.JoinHostPort(ip, port)] = true
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.Copy(found, f.hints)
	clear(f.hints)
	maps.Copy(found, f.pool.addresses())
	for _, r := range f.regions {
		for _, s := range r.servers {
			delete(found, s.address)
		}
	}
	return slices.Collect(maps.Keys(found))
}

// meet introduces this server to the one at an address and begins to watch it. The other server may be known by another
// address, which it says itself.
func (f *Federation) meet(ctx context.Context, address string) error {
	by := f.newChecker()
	defer by.CloseIdleConnections()
	c, h, trip, err := f.hello(ctx, by, address)
	if err != nil {
		return err
	}
	if c.Address != address && c.Address != f.address {
		if !dialable(c.Address) {
			return conflict("correct advertise in its configuration", "server %s at %s asks others to dial %q",
				c.Server, address, c.Address)
		}
		if c, h, trip, err = f.hello(ctx, by, c.Address); err != nil {
			return err
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if c.Address == f.address && c.Name == f.conf.Name && c.Server == f.conf.Server {
		return nil
	}
	r, err := f.judge(c, h)
	if err != nil {
		return err
	}
	if old := r.servers[c.Server]; old != nil {
		if old.address == c.Address {
			return nil
		}
		if old.answers {
			err := conflict("give each agent its own name", "two servers of region %q are called %s: %s and %s",
				c.Name, c.Server, old.address, c.Address)
			f.conflicts(c.Name, c.Address, err)
			return err
		}
		f.drop(r, old)
	}
	if len(r.servers) >= maxServers {
		return sheaf.TooMany.New("region \"" + c.Name + "\" has too many servers")
	}
	f.dropAt(c.Address)
	s := newServer(c.Server, c.Address)
	s.version, s.trip = c.Version, trip
	s.setAnswers(true)
	s.setLeader(c.Leader)
	r.servers[c.Server] = s
	f.refresh()
	f.pool.want(s, r.name+"/"+s.name)
	f.begin(ctx, r, s)
	return nil
}

// begin starts to watch a server, until ctx ends or the server is dropped. The caller must hold f.mu.
func (f *Federation) begin(ctx context.Context, r *region, s *server) {
	ctx, s.stop = context.WithCancel(ctx)
	f.tasks.Go(func() { f.watch(ctx, r, s) })
}

// dropAt forgets the server that had an address before. The caller must hold f.mu.
func (f *Federation) dropAt(address string) {
	for _, r := range f.regions {
		for _, s := range r.servers {
			if s.address == address && !s.self {
				f.drop(r, s)
			}
		}
	}
}

// judge accepts the answer to a hello, or records why the two servers do not go together. The caller must hold f.mu.
func (f *Federation) judge(c card, h pki.Holder) (*region, error) {
	r, err := f.accept(c, h)
	if err != nil {
		f.conflicts(c.Name, c.Address, err)
		return nil, err
	}
	if c.Refused != "" {
		err := conflict("", "server %s of region %q refuses this one: %s", c.Server, c.Name, c.Refused)
		r.problem, r.problemAt, r.problemWith = err, time.Now(), c.Address
		f.conflicts(f.conf.Name, c.Address, err)
		return nil, err
	}
	for _, x := range f.regions { // conflicts with this server are solved
		if x.problemWith == c.Address {
			x.problem, x.problemWith = nil, ""
		}
	}
	return r, nil
}

// watch checks a server until ctx ends.
func (f *Federation) watch(ctx context.Context, r *region, s *server) {
	by := f.newChecker()
	defer by.CloseIdleConnections()
	for n := 1; ; n++ {
		f.mu.Lock()
		pause := checkEvery
		if !s.answers {
			pause = min(max(pause, time.Since(s.since)/10), checkSilent)
		}
		f.mu.Unlock()
		timer := time.NewTimer(pause)
		select {
		case <-ctx.Done():
			timer.Stop()
			return
		case <-s.recheck:
			timer.Stop()
		case <-timer.C:
		}
		if n%freshEvery == 0 {
			by.CloseIdleConnections()
		}
		f.check(ctx, by, r, s)
	}
}

func (f *Federation) check(ctx context.Context, by *http.Transport, r *region, s *server) {
	c, h, trip, err := f.hello(ctx, by, s.address)
	f.mu.Lock()
	defer f.mu.Unlock()
	if ctx.Err() != nil { // the server was dropped, or this one stops
		return
	}
	if err == nil && (c.Name != r.name || c.Server != s.name) {
		f.hints[s.address] = true // another server has taken over the address
		f.drop(r, s)
		f.refresh()
		signal(f.wake)
		return
	}
	if err == nil {
		_, err = f.judge(c, h)
	}
	if err != nil {
		if s.answers {
			f.log.Debug("a server of the federation does not answer", "region", r.name, "server", s.name, "address", s.address,
				"error", err)
		}
		s.failure = unreached(s.address, err)
		s.setAnswers(false)
		by.CloseIdleConnections()
		f.refresh()
		return
	}
	s.version, s.trip, s.failure = c.Version, trip, nil
	s.setAnswers(true)
	s.setLeader(c.Leader)
	f.refresh()
	f.pool.want(s, r.name+"/"+s.name)
}
