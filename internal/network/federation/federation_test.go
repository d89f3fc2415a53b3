package federation_test

import (
	"context"
	"crypto/rand"
	"io"
	"log/slog"
	"maps"
	"net"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sheaf-run/agent/internal/network/federation"
	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/internal/network/pki/pkitest"
	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
	"github.com/sheaf-run/agent/internal/testkit/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// testNetwork has the CAs of some regions, which trust each other.
type testNetwork struct {
	t   *testing.T
	key []byte
	cas map[string]*pkitest.Authority // by federation name
	ca  string                        // file with all CAs; empty without TLS
	log *output
}

// output is the output of a test. It ignores later lines, because memberlist's last probe outlives Shutdown.
type output struct {
	mu sync.Mutex
	to io.Writer // nil after the test
}

// Write implements io.Writer.
func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.to == nil {
		return len(p), nil
	}
	return o.to.Write(p)
}

func (o *output) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.to = nil
}

// newTestNetwork creates a CA for each region, and without names a world without TLS.
func newTestNetwork(t *testing.T, names ...string) *testNetwork {
	t.Helper()
	w := &testNetwork{t: t, key: make([]byte, 32), cas: map[string]*pkitest.Authority{}, log: &output{to: t.Output()}}
	t.Cleanup(w.log.close)
	rand.Read(w.key)
	var all []byte
	for _, name := range names {
		w.cas[name] = pkitest.New(t)
		all = append(all, w.cas[name].Pair().Cert...)
	}
	if len(names) > 0 {
		w.ca = t.TempDir() + "/regions.pem"
		if err := os.WriteFile(w.ca, all, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return w
}

// member is a running server of a federation.
type member struct {
	*federation.Federation
	t    *testing.T
	stop func()
}

// config returns the configuration of the first server of a region.
func (w *testNetwork) config(name string, join ...string) federation.Config {
	w.t.Helper()
	sockets, err := federation.Listen("127.0.0.1", 0)
	if err != nil {
		w.t.Fatal(err)
	}
	c := federation.Config{
		Name: name, Region: "global", Cluster: func() string {
			return "cluster-of-" + name
		}, Server: "s1", Version: "1.0", Authoritative: "eu",
		Join: join, Keys: [][]byte{w.key}, Sockets: sockets,
		Logger: slog.New(slog.NewTextHandler(w.log, &slog.HandlerOptions{Level: slog.LevelInfo})),
	}
	if a := w.cas[name]; a != nil {
		c.Trust = w.trust(a, "global", "s1")
	}
	return c
}

func (w *testNetwork) trust(a *pkitest.Authority, region, server string) *pki.Trust {
	w.t.Helper()
	trust, err := pki.LoadTrust(a.Keys(pki.Server, region, server), w.ca)
	if err != nil {
		w.t.Fatal(err)
	}
	return trust
}

func (w *testNetwork) start(c federation.Config, prepare ...func(*federation.Federation)) *member {
	w.t.Helper()
	f, err := federation.New(c)
	if err != nil {
		w.t.Fatal(err)
	}
	for _, p := range prepare {
		p(f)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- f.Run(ctx) }()
	m := &member{Federation: f, t: w.t}
	stopped := false
	m.stop = func() {
		if stopped {
			return
		}
		stopped = true
		cancel()
		if err := <-done; err != nil {
			w.t.Errorf("Run: %v", err)
		}
	}
	w.t.Cleanup(m.stop)
	return m
}

// region returns a region as the member sees it.
func (m *member) region(name string) federation.Region {
	for _, r := range m.List() {
		if r.Name == name {
			return r
		}
	}
	return federation.Region{}
}

// waitTimeout is how long to wait for events that usually take a moment.
const waitTimeout = 30 * time.Second

// await waits until the member's view satisfies a condition.
func (m *member) await(desc string, cond func() bool) {
	m.t.Helper()
	late := time.After(waitTimeout)
	for {
		changed := m.Changed()
		if cond() {
			return
		}
		select {
		case <-changed:
		case <-late:
			inconclusive.Fatalf(m.t, "%s: timed out waiting for %s; got %+v", m.Name(), desc, m.List())
		}
	}
}

func (m *member) awaitReachable(names ...string) {
	m.t.Helper()
	m.await("all of "+names[0], func() bool {
		return !slices.ContainsFunc(names, func(n string) bool { return !m.region(n).Reachable })
	})
}

func TestRegionsFindEachOther(t *testing.T) {
	t.Parallel()
	for name, regions := range map[string][]string{"plain": nil, "TLS": {"eu", "us", "ap"}} {
		t.Run(name, func(t *testing.T) {
			w := newTestNetwork(t, regions...)
			eu := w.start(w.config("eu"))
			us := w.start(w.config("us", eu.Address()))
			_, port, err := net.SplitHostPort(eu.Address())
			if err != nil {
				t.Fatal(err)
			}
			ap := w.start(w.config("ap", "localhost:"+port))
			for _, m := range []*member{eu, us, ap} {
				m.awaitReachable("eu", "us", "ap")
				r := m.region("us")
				if r.Cluster != "cluster-of-us" || r.Region != "global" || len(r.Servers) != 1 || r.Servers[0].Address != us.Address() ||
					r.Err != nil || r.Self != (m == us) || r.LastContact.IsZero() {
					t.Errorf("%s: got %+v, want the server of us without an error", m.Name(), r)
				}
			}
			us.Lead(true)
			ap.await("the leader of us", func() bool { return ap.region("us").Servers[0].Leader })
		})
	}
}

// TestRenamedRegion: a region may change its name, once no server uses the old one.
func TestRenamedRegion(t *testing.T) {
	t.Parallel()
	w := newTestNetwork(t, "eu", "us")
	eu := w.start(w.config("eu"))
	us := w.start(w.config("us", eu.Address()))
	eu.awaitReachable("us")
	c := w.config("us", eu.Address())
	c.Name = "texas"
	restarted := w.start(c)
	restarted.awaitErr("texas", `"us"`, `"texas"`)
	us.stop()
	eu.awaitReachable("texas")
	if list := eu.List(); len(list) != 2 {
		t.Errorf("eu: got %+v, want two regions", list)
	}
}

// TestCARotation: while a region replaces its CA, its servers have certificates of both.
func TestCARotation(t *testing.T) {
	t.Parallel()
	w := newTestNetwork(t, "eu", "old", "new")
	eu := w.start(w.config("eu"))
	both := append(w.cas["old"].Pair().Cert, w.cas["new"].Pair().Cert...)
	for _, server := range []struct{ name, authority string }{{"s1", "old"}, {"s2", "new"}} {
		files := w.cas[server.authority].Files(pki.Identity{Role: pki.Server, Region: "global", Name: server.name})
		if err := os.WriteFile(files.CA, both, 0o600); err != nil {
			t.Fatal(err)
		}
		keys, err := pki.LoadKeys(files)
		if err != nil {
			t.Fatal(err)
		}
		c := w.config("us", eu.Address())
		c.Server = server.name
		if c.Trust, err = pki.LoadTrust(keys, w.ca); err != nil {
			t.Fatal(err)
		}
		w.start(c)
		eu.await(server.name, func() bool {
			list := eu.region("us").Servers
			return len(list) > 0 && list[len(list)-1].Name == server.name && list[len(list)-1].Reachable
		})
	}
	if r := eu.region("us"); len(r.Servers) != 2 || !r.Servers[0].Reachable || r.Err != nil {
		t.Errorf("eu: got %+v, want two servers and no error", r)
	}
}

func TestMetrics(t *testing.T) {
	w := newTestNetwork(t)
	eu := w.start(w.config("eu"))
	us := w.start(w.config("us", eu.Address()))
	registry := prometheus.NewRegistry()
	registry.MustRegister(eu.Metrics())
	read := func() map[string]float64 {
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		got := map[string]float64{}
		for _, f := range families {
			for _, m := range f.GetMetric() {
				got[f.GetName()+" "+m.GetLabel()[0].GetValue()] = m.GetGauge().GetValue()
			}
		}
		return got
	}
	eu.awaitReachable("us")
	if got := read(); len(got) != 2 || got["sheaf_region_reachable us"] != 1 || got["sheaf_region_round_trip_seconds us"] <= 0 {
		t.Errorf("got metrics %v, want reachable with a round trip", got)
	}
	us.stop()
	eu.await("that us is lost", func() bool { return !eu.region("us").Reachable })
	if got, lost := read(), map[string]float64{"sheaf_region_reachable us": 0}; !maps.Equal(got, lost) {
		t.Errorf("lost region: got metrics %v, want %v", got, lost)
	}
}

// TestServerThatLeftIsForgotten: it stayed in the list for a day. The last server of a region stays.
func TestServerThatLeftIsForgotten(t *testing.T) {
	t.Parallel()
	w := newTestNetwork(t)
	eu := w.start(w.config("eu"))
	first := w.start(w.config("us", eu.Address()))
	c := w.config("us", eu.Address())
	c.Server = "s2"
	second := w.start(c)
	eu.await("both servers", func() bool { return len(eu.region("us").Servers) == 2 })
	for deadline := time.Now().Add(waitTimeout); !second.InPool(eu.Address()); <-time.After(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("got no gossip between the servers, want them in one pool")
		}
	}
	second.stop()
	eu.await("only s1", func() bool { s := eu.region("us").Servers; return len(s) == 1 && s[0].Name == "s1" })
	first.stop()
	eu.await("that us is lost", func() bool { return !eu.region("us").Reachable })
	if got := eu.region("us").Servers; len(got) != 1 {
		t.Errorf("got servers %+v, want the last one", got)
	}
}
