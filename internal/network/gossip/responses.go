package gossip

import (
	"maps"
	"time"
)

// An address to join may be a virtual IP, a load balancer or NAT, so that no member has it. Joining there again and
// again would exchange the list of all members each time. So agents send their name when they are joined, and an address
// counts as present while the member that responded there is alive.

// maxRejoinBackoff is the longest backoff before another attempt at an address where this agent itself responds. Others may be
// behind the same address, and two halves of a pool must find each other.
const maxRejoinBackoff = 10 * time.Minute

// The first byte of the state that two agents exchange when one joins at the other. The name of its sender follows.
const (
	stateResponder = 'a' // the sender has been joined
	stateJoiner    = 'j' // the sender joins, or has been joined while it joins elsewhere
)

// joinResponse is the last response at an address.
type joinResponse struct {
	name    string // of the member that responded; "" if it sent none
	retryAt time.Time
	backoff time.Duration
}

// LocalState returns this agent's name when it joins or is joined.
func (d delegate) LocalState(join bool) []byte {
	if !join {
		return nil
	}
	d.p.mu.Lock()
	defer d.p.mu.Unlock()
	kind := byte(stateResponder)
	if d.p.joining {
		kind = stateJoiner
	}
	return append([]byte{kind}, d.p.self.Name...)
}

// MergeRemoteState learns who responds at the address that this agent joins at. Only agents that are joined send
// stateResponder, so this is the response to the attempt in progress, even if others join here meanwhile. This agent itself
// responds with stateJoiner.
func (d delegate) MergeRemoteState(state []byte, join bool) {
	if !join || len(state) < 2 {
		return
	}
	d.p.mu.Lock()
	defer d.p.mu.Unlock()
	kind, name := state[0], string(state[1:])
	if kind == stateResponder || kind == stateJoiner && name == d.p.self.Name {
		d.p.responder = name
	}
}

// recordResponse records a response at an address, by a member or by one that did not send its name. The caller must hold p.mu.
func (p *Pool) recordResponse(address, name string, now time.Time) {
	delay := min(max(2*p.responses[address].backoff, rejoinInterval), maxRejoinBackoff)
	p.responses[address] = joinResponse{name: name, retryAt: now.Add(delay), backoff: delay}
}

// isCovered reports whether an address needs no attempt to join because of the last response there. The caller must hold
// p.mu.
func (p *Pool) isCovered(address string, now time.Time) bool {
	a, ok := p.responses[address]
	if !ok {
		return false
	}
	if a.name != "" && a.name != p.self.Name {
		_, alive := p.members[a.name]
		return alive
	}
	return len(p.members) > 1 && now.Before(a.retryAt)
}

// pruneResponses removes the responses at addresses that nobody searches for. The caller must hold p.mu.
func (p *Pool) pruneResponses() {
	inUse := map[string]bool{}
	for _, address := range p.join {
		inUse[address] = true
	}
	for _, a := range p.lost {
		inUse[a.address] = true
	}
	maps.DeleteFunc(p.responses, func(address string, _ joinResponse) bool { return !inUse[address] })
}
