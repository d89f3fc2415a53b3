package federation_test

import (
	"crypto/rand"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/network/federation"
	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/internal/network/pki/pkitest"
)

// awaitErr waits until the member lists a conflict about a region that contains all messages.
func (m *member) awaitErr(region string, messages ...string) {
	m.t.Helper()
	m.await(strings.Join(messages, " and "), func() bool {
		err := m.region(region).Err
		for _, data := range messages {
			if err == nil || !strings.Contains(err.Error(), data) {
				return false
			}
		}
		return true
	})
}

// TestRejectedServers: servers that are incompatible report why, on both sides, and regions that were there before continue.
func TestRejectedServers(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change  func(*testNetwork, *federation.Config) // breaks the configuration of region "us"
		wantMsg []string
	}{
		"a name taken twice": {func(_ *testNetwork, c *federation.Config) {
			c.Name = "eu"
		}, []string{`"eu"`, "cluster-of-eu", "cluster-of-us"}},
		"two names for one cluster": {func(_ *testNetwork, c *federation.Config) {
			c.Cluster = func() string { return "cluster-of-eu" }
		}, []string{"cluster-of-eu", `"eu"`, `"us"`}},
		"another authoritative region": {func(_ *testNetwork, c *federation.Config) {
			c.Authoritative = "us"
		}, []string{`"us"`, `"eu"`, "authoritative"}},
		"another gossip key": {func(_ *testNetwork, c *federation.Config) {
			c.Keys = [][]byte{make([]byte, 32)}
		}, []string{"gossip with key"}},
		"no gossip key": {func(_ *testNetwork, c *federation.Config) {
			c.Keys = nil
		}, []string{"with no key"}},
		"a shared CA": {func(w *testNetwork, c *federation.Config) {
			c.Trust = w.trust(w.cas["eu"], "global", "s1")
		}, []string{"share a CA"}},
		"a certificate of another server": {func(w *testNetwork, c *federation.Config) {
			c.Trust = w.trust(w.cas["us"], "global", "s2")
		}, []string{"s2.server.global.sheaf"}},
		"a certificate of another region": {func(w *testNetwork, c *federation.Config) {
			c.Trust = w.trust(w.cas["us"], "elsewhere", "s1")
		}, []string{"s1.server.elsewhere.sheaf"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newTestNetwork(t, "eu", "us", "ap")
			eu := w.start(w.config("eu"))
			ap := w.start(w.config("ap", eu.Address()))
			eu.awaitReachable("ap")
			ap.awaitReachable("eu")
			invalid := w.config("us", eu.Address(), ap.Address())
			c.change(w, &invalid)
			us := w.start(invalid)
			us.awaitErr(us.Name(), c.wantMsg...)
			eu.awaitErr("eu", c.wantMsg...)
			ap.await("the rejected cluster", func() bool {
				return ap.region("eu").Err != nil || ap.region("ap").Err != nil
			})
			for _, m := range []*member{eu, ap} {
				if r := m.region("eu"); !r.Reachable || r.Cluster != "cluster-of-eu" || len(r.Servers) != 1 || len(m.List()) != 2 {
					t.Errorf("%s: got regions %+v, want eu unchanged", m.Name(), m.List())
				}
			}
			for _, r := range us.List() {
				if _, err := us.To(r.Name); !r.Self && (r.Reachable || err == nil) {
					t.Errorf("rejected server: got %+v, want it unreachable", r)
				}
			}
		})
	}
}

// TestForeignServer: a server with a certificate of another CA or region cannot join the servers of a region.
func TestForeignServer(t *testing.T) {
	t.Parallel()
	w := newTestNetwork(t, "eu", "us", "ap")
	eu := w.start(w.config("eu"))
	us := w.start(w.config("us", eu.Address()))
	eu.awaitReachable("us")
	for region, trust := range map[string]*pki.Trust{"global": w.trust(w.cas["ap"], "global", "s2"),
		"other": w.trust(w.cas["us"], "other", "s2")} {
		c := w.config("us", eu.Address())
		c.Server, c.Region, c.Trust = "s2", region, trust
		foreign := w.start(c)
		foreign.awaitErr("us", "another CA or region")
		eu.awaitErr("us", "another CA or region")
		foreign.stop()
	}
	if r := eu.region("us"); !r.Reachable || len(r.Servers) != 1 || r.Servers[0].Address != us.Address() {
		t.Errorf("got region %+v, want it reachable with its original server", r)
	}
}

// TestUnknownCA: nobody without a certificate of a trusted CA gets through, nor do clients.
func TestUnknownCA(t *testing.T) {
	t.Parallel()
	w := newTestNetwork(t, "eu", "us")
	eu := w.start(w.config("eu"))
	keys := func(a *pkitest.Authority, role pki.Role) *pki.Trust {
		trust, err := pki.LoadTrust(a.Keys(role, "global", "s1"), w.ca)
		if err != nil {
			t.Fatal(err)
		}
		return trust
	}
	for name, trust := range map[string]*pki.Trust{"another CA": keys(pkitest.New(t), pki.Server),
		"a client": keys(w.cas["us"], pki.Client)} {
		c := w.config("us", eu.Address())
		c.Trust = trust
		foreigner := w.start(c)
		us := w.start(w.config("us", eu.Address()))
		eu.awaitReachable("us") // by then, the foreign server has tried
		if r := eu.region("us"); len(r.Servers) != 1 || r.Servers[0].Address != us.Address() {
			t.Errorf("%s: got %+v, want only the original server", name, r)
		}
		if list := foreigner.List(); len(list) != 1 {
			t.Errorf("%s: got regions %+v, want only its own", name, list)
		}
		foreigner.stop()
		us.stop()
		eu.await("that us is gone", func() bool { return !eu.region("us").Reachable })
	}
}

// TestSolvedConflict: once two servers go together, neither mentions their conflict any more.
func TestSolvedConflict(t *testing.T) {
	t.Parallel()
	w := newTestNetwork(t, "eu", "us")
	eu := w.start(w.config("eu"))
	us := w.start(w.config("us", eu.Address()))
	eu.awaitReachable("us")
	us.stop()
	eu.await("that us is lost", func() bool { return !eu.region("us").Reachable })
	rebuilt := w.config("us", eu.Address())
	rebuilt.Cluster = func() string { return "rebuilt" }
	us = w.start(rebuilt)
	us.awaitErr("us", "rebuilt")
	eu.awaitErr("us", "rebuilt")
	if err := eu.Forget("us"); err != nil {
		t.Fatal(err)
	}
	eu.awaitReachable("us")
	us.awaitReachable("eu")
	for _, m := range []*member{eu, us} {
		m.await("no problem", func() bool { return m.region("eu").Problem()+m.region("us").Problem() == "" })
	}
}

// TestKeysAreReplaced: servers with an old and a new gossip key go together, whichever encrypts.
func TestKeysAreReplaced(t *testing.T) {
	t.Parallel()
	w := newTestNetwork(t)
	next := make([]byte, 32)
	rand.Read(next)
	one, two := w.config("eu"), w.config("us")
	one.Keys, two.Keys = [][]byte{w.key, next}, [][]byte{next, w.key}
	eu := w.start(one)
	two.Join = []string{eu.Address()}
	us := w.start(two)
	eu.awaitReachable("us")
	us.awaitReachable("eu")
}
