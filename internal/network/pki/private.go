package pki

import (
	"fmt"
	"time"
)

// privateValidity is the validity of private keys before and after their creation. They protect by their secrecy alone, so
// a clock that is set to another time must not expire them.
const privateValidity = 20 * 365 * 24 * time.Hour

// Private issues keys that exist only in the memory of this process. They connect the agents within it and keep
// everybody else out.
type Private struct {
	region string
	ca     Pair
}

// NewPrivate creates a CA for a region whose agents all run in this process.
func NewPrivate(region string) (*Private, error) {
	ca, err := NewCA(time.Now().Add(-privateValidity), 3*privateValidity)
	if err != nil {
		return nil, fmt.Errorf("create the agent's own CA: %w", err)
	}
	return &Private{region: region, ca: ca}, nil
}

// Keys creates the keys of an agent. Reload does not change them.
func (p *Private) Keys(role Role, name string) (*Keys, error) {
	id := Identity{Role: role, Region: p.region, Name: name}
	own, err := Issue(p.ca, Request{Identity: id, Validity: 2 * privateValidity}, time.Now().Add(-privateValidity))
	if err != nil {
		return nil, fmt.Errorf("create the keys of agent %s: %w", name, err)
	}
	k := &Keys{now: time.Now}
	h := &keyMaterial{pems: [3][]byte{p.ca.Cert, own.Cert, own.Key}}
	if err := h.parse(k.files, k.now()); err != nil {
		return nil, fmt.Errorf("use the keys of agent %s: %w", name, err)
	}
	k.material.Store(h)
	return k, nil
}
