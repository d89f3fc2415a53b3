package upgrade

import (
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// digestChecker compares the states of all servers at every index at which they report them. It also checks that the log stays
// at its level until it may rise.
type digestChecker struct {
	c       *cluster
	mayRise atomic.Bool
	// halting is a server that will exit at an entry. Until then, it may report that entry's index without its effect.
	halting atomic.Pointer[harness.Agent]

	mu       sync.Mutex
	seen     map[uint64]map[string]string // index, server, digest
	newest   uint64
	compared int
}

// watchDigests compares states until the test ends. The log must not rise above maxLevel before mayRise is set.
func watchDigests(t *testing.T, c *cluster, maxLevel int) *digestChecker {
	d := &digestChecker{c: c, seen: map[uint64]map[string]string{}}
	done := make(chan struct{})
	var wg sync.WaitGroup
	for _, s := range c.Servers {
		stale := staleClient(s)
		wg.Go(func() {
			for {
				select {
				case <-done:
					return
				case <-time.After(50 * time.Millisecond):
				}
				if !s.Running() || s == d.halting.Load() {
					continue
				}
				if st, err := harness.Probe(s.API.State); err == nil {
					d.add(t, s.Name, st)
				}
				if l, err := harness.Probe(stale.Levels); err == nil && l.Level > maxLevel && !d.mayRise.Load() {
					t.Errorf("%s is at level %d before all servers and clients support it", s.Name, l.Level)
					return
				}
			}
		})
	}
	t.Cleanup(func() {
		close(done)
		wg.Wait()
		t.Logf("the states of two servers were compared %d times", d.compared)
	})
	return d
}

func (d *digestChecker) add(t *testing.T, server string, st api.State) {
	d.mu.Lock()
	defer d.mu.Unlock()
	byServer := d.seen[st.Index]
	if byServer == nil {
		byServer = map[string]string{}
		d.seen[st.Index] = byServer
	}
	d.newest = max(d.newest, st.Index)
	if byServer[server] == st.Digest {
		return
	}
	byServer[server] = st.Digest
	for other, digest := range byServer {
		if digest != st.Digest {
			t.Errorf("index %d: %s has state %s and %s has %s, want the same", st.Index, server, st.Digest, other, digest)
		}
	}
	d.compared += len(byServer) - 1
}

// waitCompared waits until all running servers have reported the same new index.
func (d *digestChecker) waitCompared() {
	d.c.T.Helper()
	d.mu.Lock()
	from := d.newest
	d.mu.Unlock()
	harness.WaitFor(d.c.T, "all servers have reported their state at one index", func() bool {
		d.mu.Lock()
		defer d.mu.Unlock()
		for index, byServer := range d.seen {
			if index >= from &&
				!slices.ContainsFunc(d.c.Servers, func(s *harness.Agent) bool { return s.Running() && byServer[s.Name] == "" }) {
				return true
			}
		}
		return false
	})
}
