package federation

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/sheaf-run/agent/internal/network/gossip"
	"github.com/sheaf-run/agent/internal/wait"
)

const (
	// poolLabel separates the pool from those of the regions.
	poolLabel = "sheaf-federation"
	// leftPrefix begins the message of a server that leaves. Its name in the pool follows.
	leftPrefix = "left "
	// rejoinInterval is how long to wait before a server that responds but is missing in the pool is joined again.
	rejoinInterval = 10 * time.Second
	// leaveTimeout is how long a leaving server waits until its message is sent.
	leaveTimeout = 500 * time.Millisecond
	// poolProbeInterval and poolTCPTimeout are the interval of the pool's probes and the timeout of its connections.
	poolProbeInterval = 2 * time.Second
	poolTCPTimeout    = 5 * time.Second
	// nameReclaimTime is how long a dead server keeps its address, before another one may use its name.
	nameReclaimTime = 5 * time.Second
	// maxJoins limits the servers that wait to be joined.
	maxJoins = 64
)

// pool is the gossip pool of the servers of all regions. It reports the addresses of servers, and when one of them dies or
// changes.
type pool struct {
	f         *Federation
	conf      *memberlist.Config
	transport *transport
	joins     chan string // addresses

	mu      sync.Mutex
	members map[string]string // addresses of live members by "region/server"
}

// errRejected keeps a server out of the pool.
var errRejected = errors.New("it cannot be in this federation")

// nodeMeta is the metadata of a server in the pool. Servers that do not know each other yet can tell from it whether they are compatible.
type nodeMeta struct {
	Cluster       string `json:"c,omitempty"`
	Authoritative string `json:"a"`
	Leader        bool   `json:"l,omitempty"`
}

func newPool(f *Federation) (*pool, error) {
	p := &pool{f: f, joins: make(chan string, maxJoins), members: map[string]string{}}
	own, err := netip.ParseAddrPort(f.address)
	if err != nil {
		return nil, err
	}
	conf := memberlist.DefaultWANConfig()
	if own.Addr().IsLoopback() {
		conf = memberlist.DefaultLocalConfig()
	}
	conf.Name, conf.Label = f.conf.Name+"/"+f.conf.Server, poolLabel
	conf.BindAddr, conf.BindPort = own.Addr().String(), int(own.Port())
	conf.AdvertiseAddr, conf.AdvertisePort = conf.BindAddr, conf.BindPort
	conf.ProbeInterval, conf.TCPTimeout, conf.DeadNodeReclaimTime = poolProbeInterval, poolTCPTimeout, nameReclaimTime
	if len(f.conf.Keys) > 0 {
		if conf.Keyring, err = memberlist.NewKeyring(f.conf.Keys[1:], f.conf.Keys[0]); err != nil {
			return nil, err
		}
	}
	conf.Delegate, conf.Events, conf.Alive = p, p, p
	conf.Logger = gossip.LibraryLogger(f.log, errRejected)
	p.transport = newTransport(f, own.Addr(), int(own.Port()))
	p.conf, conf.Transport = conf, p.transport
	return p, nil
}

// start opens the pool with this server as its only member.
func (p *pool) start() (*memberlist.Memberlist, error) {
	p.transport.start()
	list, err := memberlist.Create(p.conf)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start the gossip of the federation: %w", err), p.transport.Shutdown())
	}
	return list, nil
}

// addresses returns the addresses of the live members.
func (p *pool) addresses() map[string]bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	list := map[string]bool{}
	for _, address := range p.members {
		list[address] = true
	}
	return list
}

// requestJoin has a server that responds join the pool if it is missing there. The caller must hold f.mu.
func (p *pool) requestJoin(s *server, name string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.members[name] != "" || time.Since(s.lastJoin) < rejoinInterval {
		return
	}
	select {
	case p.joins <- s.address:
		s.lastJoin = time.Now()
	default:
	}
}

// joinLoop unites this server's pool with those of the servers that respond. After a long network cut, each side
// considers the other dead, and only this reconnects them.
func (p *pool) joinLoop(ctx context.Context, list *memberlist.Memberlist) error {
	logged := map[string]bool{} // failures that were logged, by address
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case address := <-p.joins:
			_, err := list.Join([]string{address})
			if err == nil {
				delete(logged, address)
			} else if ctx.Err() == nil && !logged[address] && len(logged) < maxLogged {
				logged[address] = true
				p.f.log.Warn("a server is reachable, but cannot join the gossip pool of the federation", "address", address, "error", err)
			}
		}
	}
}

// leave notifies each server directly, because memberlist reports a member that left like one that died. It does so
// twice, since a packet may be lost.
func (p *pool) leave(list *memberlist.Memberlist) {
	notify := func() (err error) {
		for address := range p.addresses() {
			err = errors.Join(err, list.SendToAddress(memberlist.Address{Addr: address}, []byte(leftPrefix+p.conf.Name)))
		}
		return err
	}
	if err := errors.Join(notify(), list.Leave(leaveTimeout), notify()); err != nil {
		p.f.log.Debug("leave the gossip pool of the federation", "error", err)
	}
	if err := list.Shutdown(); err != nil {
		p.f.log.Debug("stop the gossip of the federation", "error", err)
	}
}

// NodeMeta returns the metadata of this server for others.
func (p *pool) NodeMeta(limit int) []byte {
	p.f.mu.Lock()
	defer p.f.mu.Unlock()
	b, err := json.Marshal(nodeMeta{Cluster: p.f.conf.Cluster(), Authoritative: p.f.conf.Authoritative, Leader: p.f.isLeader})
	if err != nil || len(b) > limit {
		panic("federation: names and IDs of limited length do not fit into gossip")
	}
	return b
}

// NotifyMsg receives the message of a server that leaves.
func (p *pool) NotifyMsg(message []byte) {
	if name, ok := strings.CutPrefix(string(message), leftPrefix); ok {
		p.setLeft(name, true)
		p.probeNow(name)
	}
}

// server returns the server with a name in the pool, or nil. The caller must hold f.mu.
func (p *pool) server(name string) *server {
	regionName, serverName, _ := strings.Cut(name, "/")
	if r := p.f.regions[regionName]; r != nil {
		return r.servers[serverName]
	}
	return nil
}

// setLeft records whether a server has left. It is forgotten once it stops responding.
func (p *pool) setLeft(name string, left bool) {
	p.f.mu.Lock()
	defer p.f.mu.Unlock()
	if s := p.server(name); s != nil {
		s.left = left
	}
}

// GetBroadcasts returns nothing: messages are sent directly.
func (*pool) GetBroadcasts(int, int) [][]byte { return nil }

// LocalState returns nothing: there is no state besides the membership.
func (*pool) LocalState(bool) []byte { return nil }

// MergeRemoteState does nothing: there is no state besides the membership.
func (*pool) MergeRemoteState([]byte, bool) {}

// NotifyAlive keeps servers out of the pool that contradict what is known about their region. The reason is found and
// logged when the two servers introduce themselves.
func (p *pool) NotifyAlive(n *memberlist.Node) error {
	var e nodeMeta
	if err := json.Unmarshal(n.Meta, &e); err != nil {
		return err
	}
	if n.Name == p.conf.Name {
		return nil
	}
	name, _, _ := strings.Cut(n.Name, "/")
	p.f.mu.Lock()
	defer p.f.mu.Unlock()
	r := p.f.regions[name]
	if e.Authoritative != p.f.conf.Authoritative || r != nil && r.cluster != "" && e.Cluster != "" && r.cluster != e.Cluster {
		return errRejected
	}
	return nil
}

// NotifyJoin is called for a server that joined.
func (p *pool) NotifyJoin(n *memberlist.Node) {
	p.setLeft(n.Name, false)
	p.NotifyUpdate(n)
}

// NotifyUpdate is called for a server whose metadata changed.
func (p *pool) NotifyUpdate(n *memberlist.Node) {
	if n.Name == p.conf.Name {
		return
	}
	p.mu.Lock()
	p.members[n.Name] = n.Address()
	p.mu.Unlock()
	p.probeNow(n.Name)
}

// NotifyLeave is called for a server that left or was declared dead.
func (p *pool) NotifyLeave(n *memberlist.Node) {
	p.mu.Lock()
	delete(p.members, n.Name)
	p.mu.Unlock()
	p.probeNow(n.Name)
}

// probeNow has a server probed immediately, or discovered if it is new.
func (p *pool) probeNow(name string) {
	p.f.mu.Lock()
	defer p.f.mu.Unlock()
	if s := p.server(name); s != nil {
		wait.Notify(s.recheck)
		return
	}
	wait.Notify(p.f.wake)
}
