package server

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/consensus"
	"github.com/sheaf-run/agent/server/leader"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// levelTracker holds the highest level of the log that each server supports, as it last reported. A server that is down
// counts with its last report, and one that never reported supports only the first level.
type levelTracker struct {
	own uint32 // of this server: its newest, unless the operator limits it

	mu      sync.Mutex
	reports map[string]uint32 // by RPC address
	changed chan struct{}     // closed and replaced when a report or the list of servers changes
}

// newLevelTracker returns the levels with only this server's own.
func newLevelTracker(own uint32) *levelTracker {
	return &levelTracker{own: own, reports: map[string]uint32{}, changed: make(chan struct{})}
}

// ownLevel returns the highest level that this server supports, within its operator's limit.
func ownLevel(limit *int) (uint32, error) {
	switch {
	case limit == nil:
		return level.Newest, nil
	case *limit < level.Floor || *limit > level.Newest:
		return 0, sheaf.Invalid.Errorf("max_level is %d", *limit).WithField("server.max_level").
			WithLimitf("%d to %d", level.Floor, level.Newest).WithHint("remove max_level to use every level that all servers support")
	}
	return uint32(*limit), nil
}

// record records the report of the server at an address.
func (l *levelTracker) record(address string, supported uint32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if previous, known := l.reports[address]; !known || previous != supported {
		l.reports[address] = supported
		l.broadcast()
	}
}

// serversChanged wakes the leader: a server that held the level back may have been removed.
func (l *levelTracker) serversChanged() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.broadcast()
}

// broadcast closes changed. l.mu is held.
func (l *levelTracker) broadcast() {
	close(l.changed)
	l.changed = make(chan struct{})
}

// peerStats queries a server for the state of its log, and records which level it supports.
func (s *Server) peerStats(ctx context.Context, address string) (consensus.Stats, error) {
	stats, supported, err := s.peers.stats(ctx, address)
	if err == nil {
		s.levels.record(address, supported)
	}
	return stats, err
}

// joinRejection returns why a new server cannot join the cluster, or "".
func (s *Server) joinRejection(ctx context.Context, m consensus.Member) string {
	snap := s.store.Snapshot()
	if x := snap.Member(sheaf.MemberServer, m.Name); s.config.Signing != nil && (x == nil || x.Role != sheaf.MemberServer) {
		return "it is no member of the cluster: join it with `agent cluster join`"
	}
	current := snap.Level()
	_, supported, err := s.peers.stats(ctx, m.Address)
	if err != nil || supported >= current {
		return "" // a server that does not respond rejects the log by itself, if it has to
	}
	return fmt.Sprintf("the log is at level %d, and version %s supports levels up to %d: upgrade it", current, m.Version, supported)
}

// checkPeerLevels returns a [*consensus.StepDownError] if another server responds that it is below the floor. A silent server does not
// count: one dead server would lock the cluster.
func (s *Server) checkPeerLevels(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	members := slices.DeleteFunc(s.Members(), func(m Member) bool {
		return m.ID == s.config.ID || !slices.ContainsFunc(s.node.Peers(), func(p consensus.Peer) bool { return p.ID == m.ID })
	})
	var queries errgroup.Group
	for _, m := range members {
		queries.Go(func() error {
			_, supported, err := s.peers.stats(ctx, m.Address)
			if err != nil {
				return nil //nolint:nilerr // it is silent
			}
			s.levels.record(m.Address, supported)
			if err := level.CheckFloor("server "+cmp.Or(m.Name, m.ID), supported); err != nil {
				return &consensus.StepDownError{Successor: consensus.Peer{ID: m.ID, Address: m.Address}, Cause: err}
			}
			return nil
		})
	}
	return queries.Wait()
}

// CheckFloor returns an error while this server's copy of the log is below the floor.
func (s *Server) CheckFloor(ctx context.Context) error {
	if s.Snapshot().Level() >= level.Floor {
		return nil
	}
	if err := s.VerifyStale(ctx); err != nil { // it may still replay its log
		return err
	}
	if current := s.Snapshot().Level(); current < level.Floor {
		return sheaf.Unavailable.Errorf("the log is at level %d, and this version needs level %d", current, level.Floor).
			WithHint("`agent operator level` shows which servers hold it back")
	}
	return nil
}

// supportedLevel returns the highest level that all servers of the cluster support, and a channel that is closed when it may
// have changed.
func (s *Server) supportedLevel(ctx context.Context) (uint32, <-chan struct{}) {
	var others []string
	for _, p := range s.node.Peers() {
		if p.ID != s.config.ID {
			others = append(others, p.Address)
		}
	}
	return s.levels.confirmedLevel(ctx, s.store.Snapshot().Level(), others, func(ctx context.Context, address string) {
		_, _ = s.peerStats(ctx, address) // a server that is down counts with its last report
	})
}

// confirmTimeout bounds the time in which servers confirm their levels.
const confirmTimeout = 2 * time.Second

// confirmedLevel returns the highest level that this server and the others support. If that is higher than the level of the
// log, it queries them again first: since its last report, a server may have gone back to an earlier version.
func (l *levelTracker) confirmedLevel(ctx context.Context, current uint32, others []string,
	request func(ctx context.Context, address string)) (uint32, <-chan struct{}) {
	supported, changed := l.reportedLevel(others)
	if supported <= current {
		return supported, changed
	}
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, address := range others {
		wg.Go(func() { request(ctx, address) })
	}
	wg.Wait()
	return l.reportedLevel(others)
}

// reportedLevel returns the highest level that this server and the others support by their last reports, and a channel that
// is closed when it may have changed.
func (l *levelTracker) reportedLevel(others []string) (uint32, <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	supported := l.own
	for _, address := range others {
		supported = min(supported, l.reports[address])
	}
	return supported, l.changed
}

// Levels has the level of the log, and what keeps it from the newest one.
type Levels struct {
	Level  uint32
	Newest uint32 // that this server's version supports
	// Blockers lists the servers that keep the log from the newest level, with the level that each supports. Only the
	// leader knows them.
	Blockers []LevelBlocker
	Clients  []*state.Node // that keep it from the newest level, by name
}

// LevelBlocker is a server that does not support the newest level, or has not reported that it does.
type LevelBlocker struct {
	Member
	Supports uint32
	Reported bool // false if it was not heard from since this leader's agent started
	Limited  bool // by its operator; known only of the leader itself
}

// Levels returns the level of the log, and what holds it back.
func (s *Server) Levels() Levels {
	l := Levels{Level: s.store.Snapshot().Level(), Newest: level.Newest}
	if !s.IsLeader() || l.Level >= l.Newest {
		return l
	}
	l.Clients = leader.ClientsBelow(s.Snapshot(), level.Newest)
	s.levels.mu.Lock()
	reports := maps.Clone(s.levels.reports)
	s.levels.mu.Unlock()
	for _, m := range s.Members() {
		w := LevelBlocker{Member: m}
		w.Supports, w.Reported = reports[m.Address]
		if m.ID == s.config.ID {
			w.Supports, w.Reported, w.Limited = s.levels.own, true, s.levels.own < level.Newest
		}
		if w.Supports < level.Newest {
			l.Blockers = append(l.Blockers, w)
		}
	}
	slices.SortFunc(l.Blockers, func(a, b LevelBlocker) int { return strings.Compare(a.ID, b.ID) })
	return l
}

// maxNamedBlockers keeps an error short in a large cluster.
const maxNamedBlockers = 10

// levelError returns the error if something needs a higher level of the log than it has. It names the servers and clients that hold
// the level back.
func (s *Server) levelError(feature string, required uint32) error {
	levels := s.Levels()
	var names []string
	for _, w := range levels.Blockers {
		if w.Supports < required {
			names = append(names, cmp.Or(w.Name, w.ID))
		}
	}
	for _, n := range levels.Clients {
		if level.ForNode(n.Attributes) < int(required) {
			names = append(names, "client "+n.Name)
		}
	}
	if len(names) > maxNamedBlockers {
		names = append(names[:maxNamedBlockers], fmt.Sprintf("and %d more", len(names)-maxNamedBlockers))
	}
	e := sheaf.Conflict.Errorf("%s need level %d of the log, and it is at level %d", feature, required, levels.Level).
		WithHint("all agents support that level, and it rises in a moment: try again")
	if len(names) > 0 {
		e.Msg += ", held back by " + strings.Join(names, ", ")
		e.Hint = "`agent operator level` says what to do about these agents"
	}
	return e
}
