package gossip

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/sheaf-run/agent/internal/wait"
)

const (
	// rejoinInterval is the interval of attempts to find lost members. After a network partition, both sides consider
	// each other dead, and only these attempts reconnect them.
	rejoinInterval = 5 * time.Second
	// rejoinTTL is how long to try to find a lost member. Machines that are down for longer join by themselves when
	// they return.
	rejoinTTL = 24 * time.Hour
)

// lostMember is the last address of a member that left or was declared dead, and the time of its departure.
type lostMember struct {
	address  string
	claimed  string // another address at which it may be, until that was tried
	since    time.Time
	isServer bool
}

// trackLost records that a member is gone, or back. Members that left are tracked, too: a restarted server without addresses to
// join is found only by the others.
func (p *Pool) trackLost(name, address string, alive bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if alive {
		delete(p.lost, name)
		return
	}
	p.lost[name] = lostMember{address: address, claimed: p.claims[name], since: time.Now(), isServer: p.members[name].Server != ""}
	delete(p.claims, name)
}

// NotifyConflict records that an agent at another address has the name of a member. A member that was killed and has
// returned there is rejected until its old address is declared dead, and does not announce itself again by then.
func (d delegate) NotifyConflict(member, other *memberlist.Node) {
	d.p.mu.Lock()
	defer d.p.mu.Unlock()
	if _, alive := d.p.members[member.Name]; alive {
		d.p.claims[member.Name] = other.Address()
	}
}

// joinLoop tries to join, with exponential backoff, until another member responds. After that it continues to search for
// missing members.
func (p *Pool) joinLoop(ctx context.Context, list *memberlist.Memberlist) error {
	if len(p.join) == 0 {
		close(p.tried)
	} else if err := p.joinAny(ctx, list); err != nil {
		return err
	}
	tick := time.NewTicker(rejoinInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
		if address := p.refreshAddress(p.Address(), time.Now()); address != "" {
			if _, err := p.joinOne(list, address); err != nil {
				p.log.Debug("fetch the members of the gossip pool", "address", address, "error", err)
			}
		}
		for _, address := range p.rejoinAddresses(ctx, p.Address()) {
			n, err := p.joinOne(list, address)
			if n > 0 {
				p.log.Info("found a member of the gossip pool again", "address", address)
			} else {
				p.log.Debug("search for a member of the gossip pool", "address", address, "error", err)
			}
			if ctx.Err() != nil {
				return ctx.Err()
			}
		}
	}
}

// joinAny returns once there is another member. The addresses to join may include this agent's own, whose response does
// not count.
func (p *Pool) joinAny(ctx context.Context, list *memberlist.Memberlist) error {
	markTried := sync.OnceFunc(func() { close(p.tried) })
	own := p.Address()
	for retry := 0; ; retry++ {
		others := slices.DeleteFunc(slices.Clone(p.join), func(address string) bool { return address == own })
		if len(others) == 0 {
			markTried()
			return nil
		}
		n := 0
		var err error
		for _, address := range others {
			joined, joinErr := p.joinOne(list, address)
			n, err = n+joined, errors.Join(err, joinErr)
		}
		if n > 0 {
			err = nil
		}
		markTried()
		if n > 0 && list.NumMembers() > 1 {
			p.log.Info("joined the gossip pool", "contacted", n, "members", list.NumMembers())
			return nil
		}
		next := wait.Jitter(wait.Backoff(minJoinBackoff, maxJoinBackoff, retry/2)) // twice each: peers often start a moment later
		p.log.Warn("could not join the gossip pool: "+joinFailureReason(list.LocalNode().Name, err)+
			"; compare addresses, region and gossip key",
			"join", p.join, "retry", next, "error", err)
		if err := wait.Sleep(ctx, next); err != nil {
			return err
		}
	}
}

// joinOne joins at one address, and records the response. Only one attempt may be in progress.
func (p *Pool) joinOne(list *memberlist.Memberlist, address string) (int, error) {
	p.mu.Lock()
	p.joining, p.responder = true, ""
	p.mu.Unlock()
	n, err := list.Join([]string{address})
	p.mu.Lock()
	defer p.mu.Unlock()
	p.joining = false
	if n > 0 || isOtherCluster(err) {
		p.responded[address] = true
		p.recordResponse(address, p.responder, time.Now())
	} else {
		delete(p.responses, address)
	}
	return n, err
}

// UnresponsiveAddresses returns the join addresses that have not responded since this agent started and do not belong to a live
// member.
func (p *Pool) UnresponsiveAddresses(ctx context.Context) []string {
	p.mu.Lock()
	covered := p.coveredAddresses(p.address)
	list := slices.DeleteFunc(slices.Clone(p.join), func(address string) bool { return p.responded[address] })
	p.mu.Unlock()
	return slices.DeleteFunc(list, func(address string) bool {
		found, err := resolvesToAny(ctx, address, covered)
		return found && err == nil
	})
}

// coveredAddresses returns the addresses that need no attempt to join: those of live members, and of agents that were rejected
// recently. The caller must hold p.mu.
func (p *Pool) coveredAddresses(own string) map[string]bool {
	covered := map[string]bool{own: true}
	for _, m := range p.members {
		covered[m.Gossip] = true
	}
	for _, o := range p.foreign {
		covered[o.Gossip] = covered[o.Gossip] || time.Since(o.seen) < foreignRetryDelay
	}
	return covered
}

// rejoinAddresses returns the addresses to try: the join addresses where no live member is or responds, the address of one lost
// member, and those that have claimed the name of one. A client that knows a server leaves lost clients to the servers: each attempt
// transfers the list of all members, so those of hundreds of clients would prolong the overload that has lost them.
func (p *Pool) rejoinAddresses(ctx context.Context, own string) []string {
	knowsServer := len(p.Servers()) > 0
	p.mu.Lock()
	covered, skipsClients := p.coveredAddresses(own), knowsServer && p.self.Server == ""
	maps.DeleteFunc(p.lost, func(_ string, a lostMember) bool { return time.Since(a.since) > rejoinTTL })
	p.pruneResponses()
	for address := range p.responses {
		covered[address] = covered[address] || p.isCovered(address, time.Now())
	}
	var addresses, claimed []string // of lost members
	for name, a := range p.lost {
		if a.claimed != "" {
			claimed, a.claimed = append(claimed, a.claimed), ""
			p.lost[name] = a
		}
		if !covered[a.address] && (a.isServer || !skipsClients) {
			addresses = append(addresses, a.address)
		}
	}
	p.mu.Unlock()

	// If this is unknown, treat the address as present: each attempt to join transfers the list of all members.
	list := slices.DeleteFunc(slices.Clone(p.join), func(address string) bool {
		found, err := resolvesToAny(ctx, address, covered)
		return found || err != nil
	})
	if len(addresses) > 0 {
		if lost := addresses[rand.IntN(len(addresses))]; !slices.Contains(list, lost) {
			list = append(list, lost)
		}
	}
	return append(claimed, list...)
}

// resolvesToAny reports whether an address, or one to which its name resolves, belongs to a live member. An address without
// a port counts as present.
func resolvesToAny(ctx context.Context, address string, covered map[string]bool) (bool, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil || covered[address] {
		return true, nil
	}
	if net.ParseIP(host) != nil {
		return false, nil
	}
	ips, err := net.DefaultResolver.LookupHost(ctx, host)
	return slices.ContainsFunc(ips, func(ip string) bool { return covered[net.JoinHostPort(ip, port)] }), err
}
