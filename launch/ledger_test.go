package launch

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// site simulates a scheduler for a ledger, a second at a time.
type site struct {
	ledger
	now           time.Time
	status        sheaf.PoolStatus
	launches      []Launch
	starts, lists int
	// outcome decides the state of a new launch.
	outcome func(s *site, name string) (State, error)
}

func newSite(desired int, outcome func(*site, string) (State, error)) *site {
	s := &site{now: time.Unix(1e9, 0), outcome: outcome,
		status: sheaf.PoolStatus{Pool: sheaf.Pool{Idle: sheaf.Duration(time.Hour)}, Version: 1, Desired: desired}}
	s.restart()
	return s
}

func (s *site) restart() {
	s.ledger = ledger{maxFailures: defaultMaxFailures, emit: func(Event) {}, launches: map[string]*entry{}, changed: s.now}
}

func (s *site) run(d time.Duration) {
	for end := s.now.Add(d); s.now.Before(end); s.now = s.now.Add(time.Second) {
		s.observePool(s.now, s.status)
		if s.listDue(s.now) {
			s.lists++
			s.observeList(s.now, s.launches, nil)
			for _, name := range s.toCancel(s.now) {
				s.launches = slices.DeleteFunc(s.launches, func(x Launch) bool { return x.Name == name })
				s.observeCancel(s.now, name, nil)
			}
		}
		round := s.round
		for range s.toStart(s.now) {
			s.starts++
			name := fmt.Sprint(s.starts)
			state, err := s.outcome(s, name)
			if state != "" {
				s.launches = append(s.launches, Launch{Name: name, State: state})
			}
			s.observeStart(s.now, round, name, err)
		}
	}
}

func always(state State, err error) func(*site, string) (State, error) {
	return func(*site, string) (State, error) { return state, err }
}

// TestFailuresPause: however launches fail, a day of demand costs a bounded number of them.
func TestFailuresPause(t *testing.T) {
	for name, outcome := range map[string]func(*site, string) (State, error){
		"start fails": always("", errors.New("no")), "never listed": always("", nil), "fails": always(Failed, nil),
		"rejected": always(Rejected, nil),
		"differs from the template": func(s *site, name string) (State, error) {
			s.status.Nodes = append(s.status.Nodes, sheaf.PoolMember{Launch: name, Mismatch: "small"})
			return Running, nil
		},
	} {
		s := newSite(3, outcome)
		for range 24 * 6 {
			s.run(10 * time.Minute)
			s.status.Nodes, s.launches = nil, nil // they were idle
		}
		if want := 3 + defaultMaxFailures - 1; s.starts != want || !s.report().Paused {
			t.Errorf("%s: got %d starts and %+v, want %d and a pause", name, s.starts, s.report(), want)
		}
		s.status.Version++
		if s.run(time.Second); s.starts < 3+defaultMaxFailures {
			t.Errorf("%s: got no start after the pool was applied again", name)
		}
	}
}

func TestQueuedLaunchesCount(t *testing.T) {
	s := newSite(20, always(Queued, nil))
	s.run(time.Hour)
	s.restart()
	s.run(time.Hour)
	if s.starts != 20 || s.lists > 150 {
		t.Errorf("got %d starts and %d lists, want 20 and about one list a minute", s.starts, s.lists)
	}
	s.status.Desired = 0
	s.run(maxSurplus / 2)
	if s.status.Desired = 5; len(s.launches) != 20 {
		t.Errorf("got %d launches after a short gap, want 20", len(s.launches))
	}
	if s.run(5 * maxSurplus); len(s.launches) != 5 || s.starts != 20 {
		t.Errorf("got %d launches of %d, want 5 of 20", len(s.launches), s.starts)
	}
}

func TestQuotaDoesNotPause(t *testing.T) {
	s := newSite(5, func(s *site, name string) (State, error) {
		if len(s.launches) == 2 {
			return "", errors.New("quota")
		}
		s.status.Nodes = append(s.status.Nodes, sheaf.PoolMember{Launch: name})
		return Running, nil
	})
	s.run(time.Hour)
	s.status.Nodes, s.launches = nil, nil
	if s.run(10 * time.Minute); len(s.launches) != 2 || s.starts > 150 {
		t.Errorf("got %d launches after %d starts, want 2 new ones, and a backoff", len(s.launches), s.starts)
	}
}

// TestPreemptedAsItJoins: a node that is already leaving when it is first seen is no failure.
func TestPreemptedAsItJoins(t *testing.T) {
	s := newSite(1, always(Running, nil))
	s.run(3 * time.Second)
	s.status.Nodes = []sheaf.PoolMember{{Launch: "1", Mismatch: "takes no work"}}
	s.run(time.Second)
	s.status.Nodes, s.launches[0].State = nil, Done
	if s.run(10 * time.Second); s.failures != 0 || s.starts != 2 {
		t.Errorf("got %d failures and %d starts, want 0 and 2", s.failures, s.starts)
	}
}
