package federation

import (
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// conflictTTL is how long a conflict is reported after it was last seen. Rejected servers try again more often.
	conflictTTL = time.Minute
	// deadServerTTL is how long a server that does not respond is remembered while others of its region do. Without them, it
	// is remembered permanently: it may be the only way to find its region again.
	deadServerTTL = 24 * time.Hour
)

// Region is a region as this server sees it.
type Region struct {
	Name        string        // in the federation
	Cluster     string        // ID of its cluster; "" while it has none
	Region      string        // its own name, usually "global"
	Servers     []Server      // sorted by name
	Self        bool          // this server belongs to it
	Reachable   bool          // requests from here get through
	RoundTrip   time.Duration // to the server that To chooses
	LastContact time.Time     // when one of its servers was last in contact; zero if never
	Err         error         // a conflict about its name, or the reason why it rejects this server or cannot be reached; nil if none
}

// Problem returns the error with its remedy in one line, or "".
func (r Region) Problem() string { return withHint(r.Err) }

// Server is a server of a region.
type Server struct {
	Name, Address, Version string
	Leader                 bool
	Reachable              bool
}

// region is the state of a Region. Federation.mu protects it.
type region struct {
	name            string
	cluster         string
	region          string
	caIDs           []string // IDs of the CAs that sign its certificates; empty without TLS
	self            bool
	servers         map[string]*server // by name
	reachable       bool
	lastContact     time.Time
	conflict        error // see recentConflict
	conflictTime    time.Time
	conflictAddress string // address of the server that caused it
	lastSummary     string // see summary
	services        serviceConn
}

// server is the state of a server. Federation.mu protects it, except for the fields that never change.
type server struct {
	name        string
	address     string // never changes
	version     string
	self        bool
	leader      bool
	leaderSince time.Time // when it was first seen as the leader
	reachable   bool
	left        bool // it has left the gossip pool
	rtt         time.Duration
	since       time.Time     // when reachable last changed
	down        chan struct{} // closed while it does not respond
	recheck     chan struct{} // of size 1: probe it immediately
	lastJoin    time.Time     // last attempt to join its gossip pool
	failure     error         // of the last check; nil if it responded
	stop        func()        // stops the loop that watches it
}

// newServer returns a server that has not responded yet.
func newServer(name, address string) *server {
	s := &server{name: name, address: address, since: time.Now(), down: make(chan struct{}), recheck: make(chan struct{}, 1),
		stop: func() {}}
	close(s.down)
	return s
}

func (s *server) setLeader(isLeader bool) {
	if isLeader && !s.leader {
		s.leaderSince = time.Now()
	}
	s.leader = isLeader
}

// setReachable records whether a server responds.
func (s *server) setReachable(reachable bool) {
	if s.reachable == reachable {
		return
	}
	s.reachable, s.since = reachable, time.Now()
	if reachable {
		s.down = make(chan struct{})
	} else {
		close(s.down)
		s.leader = false
	}
}

// best returns the server for requests to the region: the leader if it responds, or else the nearest server that does.
// It returns nil if none does. Two servers may both claim to lead for a moment; the newer claim counts.
func (r *region) best(tried ...*server) *server {
	var best *server
	for _, s := range r.servers {
		if !s.reachable || slices.Contains(tried, s) {
			continue
		}
		if best == nil || s.leader && (!best.leader || s.leaderSince.After(best.leaderSince)) ||
			!s.leader && !best.leader && s.rtt < best.rtt {
			best = s
		}
	}
	return best
}

// recentConflict returns the conflict about the region, if it was seen recently.
func (r *region) recentConflict() error {
	if time.Since(r.conflictTime) > conflictTTL {
		return nil
	}
	return r.conflict
}

// lastError returns the conflict about the region or, if it cannot be reached, the last failure to do so.
func (r *region) lastError() error {
	if err := r.recentConflict(); err != nil || r.reachable {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(r.servers)) {
		if err := r.servers[name].failure; err != nil {
			return err
		}
	}
	return nil
}

// ownsCertificate reports whether a certificate belongs to the region.
func (r *region) ownsCertificate(h pki.Holder) bool {
	return h.Region == r.region && slices.Contains(r.caIDs, h.CAID)
}

// sharesCA reports whether a certificate of another region would also pass for one of this region. Of other regions, only
// the CA counts whose certificates they have shown.
func (r *region) sharesCA(h pki.Holder) bool {
	if r.self {
		return r.ownsCertificate(h)
	}
	return h.Region == r.region && len(r.caIDs) > 0 && r.caIDs[0] == h.CAID
}

// summary returns the facts whose changes matter to the callers of Changed.
func (r *region) summary() string {
	var b strings.Builder
	fmt.Fprintln(&b, r.cluster, r.region, r.reachable, r.lastError())
	for _, name := range slices.Sorted(maps.Keys(r.servers)) {
		s := r.servers[name]
		fmt.Fprintln(&b, name, s.address, s.version, s.leader, s.reachable)
	}
	return b.String()
}

// List returns the regions, sorted by name, including this one.
func (f *Federation) List() []Region {
	f.mu.Lock()
	defer f.mu.Unlock()
	list := make([]Region, 0, len(f.regions))
	for _, name := range slices.Sorted(maps.Keys(f.regions)) {
		r := f.regions[name]
		x := Region{Name: name, Cluster: r.cluster, Region: r.region, Self: r.self, Reachable: r.reachable, LastContact: r.lastContact,
			Err: r.lastError()}
		if r.self {
			x.LastContact = time.Now()
			if x.Err == nil {
				x.Err = f.joinErr
			}
		}
		if best := r.best(); best != nil {
			x.RoundTrip = best.rtt
		}
		for _, name := range slices.Sorted(maps.Keys(r.servers)) {
			s := r.servers[name]
			x.Servers = append(x.Servers,
				Server{Name: name, Address: s.address, Version: s.version, Leader: s.leader, Reachable: s.reachable})
		}
		list = append(list, x)
	}
	return list
}

// refresh reconciles after a change of regions or servers: it logs lost and found regions, forgets servers
// that were replaced, and notifies the waiters of Changed. The caller must hold f.mu.
func (f *Federation) refresh() {
	f.regions[f.conf.Name].cluster = f.conf.Cluster()
	changed := false
	for _, r := range f.regions {
		if r.region == "" && len(r.servers) == 0 { // only the file knew it, and its servers belong to others
			f.remove(r)
			continue
		}
		reachable := r.best() != nil
		if reachable != r.reachable && !r.self {
			r.reachable = reachable
			if reachable {
				f.log.Info("found a region", "region", r.name, "cluster", r.cluster)
			} else {
				f.log.Warn("lost a region: none of its servers responds", "region", r.name, "cluster", r.cluster, "heard", r.lastContact,
					"error", withHint(r.lastError()))
			}
		}
		r.reachable = reachable
		for _, s := range r.servers {
			if reachable && !s.reachable && (s.left || time.Since(s.since) > deadServerTTL) {
				f.drop(r, s)
			}
		}
		r.services.follow(r.best())
		if summary := r.summary(); summary != r.lastSummary {
			r.lastSummary, changed = summary, true
		}
	}
	if changed {
		f.notifyChanged()
	}
}

func (f *Federation) notifyChanged() {
	close(f.changed)
	f.changed = make(chan struct{})
}

// drop forgets a server. The caller must hold f.mu.
func (f *Federation) drop(r *region, s *server) {
	s.setReachable(false)
	s.stop()
	delete(r.servers, s.name)
}

// pickServer returns a region that can be reached, and its best server except for those already tried. The caller must hold
// f.mu.
func (f *Federation) pickServer(name string, tried ...*server) (*region, *server, error) {
	r := f.regions[name]
	if r == nil {
		return nil, nil, f.unknownRegion(name)
	}
	if s := r.best(tried...); s != nil {
		return r, s, nil
	}
	lastContact := "it has not responded since this server started"
	if !r.lastContact.IsZero() {
		lastContact = fmt.Sprintf("last heard of %s ago, at %s",
			time.Since(r.lastContact).Round(time.Second), r.lastContact.UTC().Format(time.RFC3339))
	}
	_, port, _ := net.SplitHostPort(f.address)
	return nil, nil, sheaf.Unavailable.Errorf("region %q cannot be reached: %s", name, lastContact).WithCause(r.recentConflict()).
		WithField("region").
		WithHint("check its servers and the network between the regions: port " + port + ", TCP and UDP")
}
