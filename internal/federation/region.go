package federation

import (
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/internal/pki"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// troubleFor is how long a conflict is reported after it was last seen. Refused servers try again more often.
	troubleFor = time.Minute
	// keepDead is how long a server that does not answer is remembered while others of its region do. Without them, it
	// is remembered for good: it may be the only way to find its region again.
	keepDead = 24 * time.Hour
)

// Region is a region as this server sees it.
type Region struct {
	Name      string        // in the federation
	Cluster   string        // ID of its cluster; "" while it has none
	Region    string        // its own name, usually "global"
	Servers   []Server      // sorted by name
	Self      bool          // this server belongs to it
	Reachable bool          // requests from here get through
	RoundTrip time.Duration // to the server that To chooses
	Heard     time.Time     // when one of its servers was last in contact; zero if never
	Err       error         // a conflict about its name, or the reason why it refuses this server or cannot be reached; nil if none
}

// Problem returns the error with its remedy in one line, or "".
func (r Region) Problem() string { return withRemedy(r.Err) }

// Server is a server of a region.
type Server struct {
	Name, Address, Version string
	Leader                 bool
	Reachable              bool
}

// region is the state of a Region. Federation.mu protects it.
type region struct {
	name        string
	cluster     string
	region      string
	authorities []string // IDs of the authorities that sign its certificates; empty without TLS
	self        bool
	servers     map[string]*server // by name
	reachable   bool
	heard       time.Time
	problem     error // see trouble
	problemAt   time.Time
	problemWith string // address of the server that caused it
	shape       string // see describe
	services    services
}

// server is the state of a server. Federation.mu protects it, except for the fields that never change.
type server struct {
	name    string
	address string // never changes
	version string
	self    bool
	leader  bool
	led     time.Time // when it was first seen as the leader
	answers bool
	left    bool // it has left the gossip pool
	trip    time.Duration
	since   time.Time     // when it began to answer, or no longer answered
	down    chan struct{} // closed while it does not answer
	recheck chan struct{} // of size 1: check it at once
	joined  time.Time     // when it was last asked to join the gossip pools
	failure error         // of the last check; nil if it answered
	stop    func()        // ends the loop that watches it
}

// newServer returns a server that has not answered yet.
func newServer(name, address string) *server {
	s := &server{name: name, address: address, since: time.Now(), down: make(chan struct{}), recheck: make(chan struct{}, 1),
		stop: func() {}}
	close(s.down)
	return s
}

func (s *server) setLeader(leads bool) {
	if leads && !s.leader {
		s.led = time.Now()
	}
	s.leader = leads
}

// setAnswers records whether a server answers.
func (s *server) setAnswers(answers bool) {
	if s.answers == answers {
		return
	}
	s.answers, s.since = answers, time.Now()
	if answers {
		s.down = make(chan struct{})
	} else {
		close(s.down)
		s.leader = false
	}
}

// best returns the server for requests to the region: the leader if it answers, or else the nearest server that does.
// It returns nil if none does. Two servers may both claim to lead for a moment; the newer claim counts.
func (r *region) best(tried ...*server) *server {
	var best *server
	for _, s := range r.servers {
		if !s.answers || slices.Contains(tried, s) {
			continue
		}
		if best == nil || s.leader && (!best.leader || s.led.After(best.led)) || !s.leader && !best.leader && s.trip < best.trip {
			best = s
		}
	}
	return best
}

// trouble returns the conflict about the region, if it was seen recently.
func (r *region) trouble() error {
	if time.Since(r.problemAt) > troubleFor {
		return nil
	}
	return r.problem
}

// why returns the conflict about the region or, if it cannot be reached, the last failure to do so.
func (r *region) why() error {
	if err := r.trouble(); err != nil || r.reachable {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(r.servers)) {
		if err := r.servers[name].failure; err != nil {
			return err
		}
	}
	return nil
}

// has reports whether a certificate belongs to the region.
func (r *region) has(h pki.Holder) bool {
	return h.Region == r.region && slices.Contains(r.authorities, h.Authority)
}

// shares reports whether a certificate of another region would also pass for one of this region. Of other regions, only
// the authority counts whose certificates they have shown.
func (r *region) shares(h pki.Holder) bool {
	if r.self {
		return r.has(h)
	}
	return h.Region == r.region && len(r.authorities) > 0 && r.authorities[0] == h.Authority
}

// describe returns the facts whose changes matter to the callers of Changed.
func (r *region) describe() string {
	var b strings.Builder
	fmt.Fprintln(&b, r.cluster, r.region, r.reachable, r.why())
	for _, name := range slices.Sorted(maps.Keys(r.servers)) {
		s := r.servers[name]
		fmt.Fprintln(&b, name, s.address, s.version, s.leader, s.answers)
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
		x := Region{Name: name, Cluster: r.cluster, Region: r.region, Self: r.self, Reachable: r.reachable, Heard: r.heard, Err: r.why()}
		if r.self {
			x.Heard = time.Now()
			if x.Err == nil {
				x.Err = f.unmet
			}
		}
		if best := r.best(); best != nil {
			x.RoundTrip = best.trip
		}
		for _, name := range slices.Sorted(maps.Keys(r.servers)) {
			s := r.servers[name]
			x.Servers = append(x.Servers,
				Server{Name: name, Address: s.address, Version: s.version, Leader: s.leader, Reachable: s.answers})
		}
		list = append(list, x)
	}
	return list
}

// refresh draws the conclusions from a change of regions or servers: it logs lost and found regions, forgets servers
// that were replaced, and wakes those who wait for changes. The caller must hold f.mu.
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
			if r.reachable = reachable; reachable {
				f.log.Info("found a region", "region", r.name, "cluster", r.cluster)
			} else {
				f.log.Warn("lost a region: none of its servers answers", "region", r.name, "cluster", r.cluster, "heard", r.heard,
					"error", withRemedy(r.why()))
			}
		}
		r.reachable = reachable
		for _, s := range r.servers {
			if reachable && !s.answers && (s.left || time.Since(s.since) > keepDead) {
				f.drop(r, s)
			}
		}
		r.services.follow(r.best())
		if shape := r.describe(); shape != r.shape {
			r.shape, changed = shape, true
		}
	}
	if changed {
		f.tellChanged()
	}
}

func (f *Federation) tellChanged() {
	close(f.changed)
	f.changed = make(chan struct{})
}

// drop forgets a server. The caller must hold f.mu.
func (f *Federation) drop(r *region, s *server) {
	s.setAnswers(false)
	s.stop()
	delete(r.servers, s.name)
}

// reach returns a region that can be reached, and its best server except for those already tried. The caller must hold
// f.mu.
func (f *Federation) reach(name string, tried ...*server) (*region, *server, error) {
	r := f.regions[name]
	if r == nil {
		return nil, nil, f.unknown(name)
	}
	if s := r.best(tried...); s != nil {
		return r, s, nil
	}
	heard := "it has not answered since this server started"
	if !r.heard.IsZero() {
		heard = fmt.Sprintf("last heard of %s ago, at %s", time.Since(r.heard).Round(time.Second), r.heard.UTC().Format(time.RFC3339))
	}
	_, port, _ := net.SplitHostPort(f.address)
	return nil, nil, sheaf.Unavailable.Errorf("region %q cannot be reached: %s", name, heard).WithCause(r.trouble()).WithField("region").
		WithHint("check its servers and the network between the regions: port " + port + ", TCP and UDP")
}
