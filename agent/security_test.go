package agent

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/network/gossip"
	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/internal/network/pki/pkitest"
	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
	"github.com/sheaf-run/agent/internal/testkit/leaktest"
	"github.com/sheaf-run/agent/sheaf"
)

func TestMain(m *testing.M) {
	if address := os.Getenv(otherUserEnv); address != "" {
		callAsOtherUser(address)
		return
	}
	// memberlist's last probe over TCP outlives Shutdown.
	leaktest.Main(m, goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).probeNode"))
}

// errorWithHint returns an error as people see it, with its hint.
func errorWithHint(err error) string {
	if err == nil {
		return ""
	}
	data := err.Error()
	var e *sheaf.Error
	if errors.As(err, &e) {
		data += "\n" + e.Hint
	}
	return data
}

// TestExposure: an address that others can reach needs TLS, a gossip key and ACLs, or -insecure.
func TestExposure(t *testing.T) {
	tls := &TLSConfig{CA: "ca.pem", Cert: "c.pem", Key: "k.pem"}
	key := &GossipConfig{Key: gossip.NewKey()}
	acl := &ACLConfig{Enabled: true}
	for _, c := range []struct {
		name    string
		conf    Config
		missing string // from "tls gossip acl"; "-" if the configuration is allowed
	}{
		{"loopback", Config{Bind: "127.0.0.1"}, "-"},
		{"loopback, version 6", Config{Bind: "::1"}, "-"},
		{"nothing", Config{Bind: "10.0.0.5"}, "tls gossip acl"},
		{"everywhere", Config{Bind: "0.0.0.0", Advertise: "10.0.0.5"}, "tls gossip acl"},
		{"only advertised", Config{Bind: "127.0.0.1", Advertise: "10.0.0.5"}, "tls gossip acl"},
		{"no TLS", Config{Bind: "10.0.0.5", Gossip: key, ACL: acl}, "tls"},
		{"no key", Config{Bind: "10.0.0.5", TLS: tls, ACL: acl}, "gossip"},
		{"no ACLs", Config{Bind: "10.0.0.5", TLS: tls, Gossip: key}, "acl"},
		{"ACLs off", Config{Bind: "10.0.0.5", TLS: tls, Gossip: key, ACL: &ACLConfig{}}, "acl"},
		{"all", Config{Bind: "10.0.0.5", TLS: tls, Gossip: key, ACL: acl}, "-"},
		{"insecure", Config{Bind: "10.0.0.5", Insecure: true}, "-"},
	} {
		c.conf.Name, c.conf.Client = "n1", &ClientConfig{Enabled: true}
		_, err := c.conf.Finalize()
		if c.missing == "-" {
			if err != nil {
				t.Errorf("%s: %v", c.name, err)
			}
			continue
		}
		if sheaf.ClassOf(err) != sheaf.Invalid {
			t.Errorf("%s: %v", c.name, err)
			continue
		}
		for what, remedy := range map[string]string{"tls": "agent tls cert -client -region global -name n1",
			"gossip": "agent gossip keygen",
			"acl":    "agent acl bootstrap"} {
			if missing := slices.Contains(strings.Fields(c.missing), what); missing != strings.Contains(errorWithHint(err), remedy) {
				t.Errorf("%s: error mentions %q: got %v, want the opposite\n%s", c.name, remedy, !missing, errorWithHint(err))
			}
		}
	}
}

func TestSecurityConfigErrors(t *testing.T) {
	file := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(file, []byte("not a key\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	long := filepath.Join(t.TempDir(), "long")
	if err := os.WriteFile(long, make([]byte, 1<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		conf    Config
		wantMsg string
	}{
		{Config{TLS: &TLSConfig{CA: "a"}}, "lacks cert, key"},
		{Config{TLS: &TLSConfig{}}, "lacks ca, cert, key"},
		{Config{Gossip: &GossipConfig{Key: "x"}}, "agent gossip keygen"},
		{Config{Gossip: &GossipConfig{Key: "c2hvcnQ="}}, "5 bytes long, not 16, 24 or 32"},
		{Config{Gossip: &GossipConfig{KeyFile: "/nowhere"}}, "no such file"},
		{Config{Gossip: &GossipConfig{KeyFile: file}}, "not in base64"},
		{Config{Gossip: &GossipConfig{KeyFile: long}}, "too long"},
		{Config{Gossip: &GossipConfig{Key: gossip.NewKey(), KeyFile: file}}, "both"},
		{Config{Bind: "0.0.0.0", Insecure: true}, "set advertise"},
	} {
		c.conf.Server = &ServerConfig{Enabled: true}
		if _, err := c.conf.Finalize(); !strings.Contains(errorWithHint(err), c.wantMsg) {
			t.Errorf("%+v: got %v, want %q", c.conf, errorWithHint(err), c.wantMsg)
		}
	}
}

// TestKeysMatchTheAgent: another agent's keys are rejected at startup, not at the first connection.
func TestKeysMatchTheAgent(t *testing.T) {
	ca := pkitest.New(t)
	for _, c := range []struct {
		id      pki.Identity
		server  bool
		wantMsg string
	}{
		{pki.Identity{Role: pki.Server, Region: "eu", Name: "n1"}, true, ""},
		{pki.Identity{Role: pki.Server, Region: "eu", Name: "n1"}, false, ""},
		{pki.Identity{Role: pki.Client, Region: "eu", Name: "n1"}, false, ""},
		{pki.Identity{Role: pki.Client, Region: "eu", Name: "n1"}, true, "agent tls cert -server -region eu -name n1"},
		{pki.Identity{Role: pki.CLI, Region: "eu", Name: "n1"}, false, "agent tls cert -client -region eu -name n1"},
		{pki.Identity{Role: pki.Client, Region: "us", Name: "n1"}, false, `in region "eu"`},
		{pki.Identity{Role: pki.Client, Region: "eu", Name: "n2"}, false, `called "n1"`},
	} {
		f := ca.Files(c.id)
		conf := Config{Name: "n1", Region: "eu", Server: &ServerConfig{Enabled: c.server},
			TLS: &TLSConfig{CA: f.CA, Cert: f.Cert, Key: f.Key}}
		_, err := loadKeys(conf)
		if c.wantMsg == "" && err != nil || c.wantMsg != "" && !strings.Contains(errorWithHint(err), c.wantMsg) {
			t.Errorf("%s on a server (%v): got %q, want %q", c.id, c.server, errorWithHint(err), c.wantMsg)
		}
	}
}

// testTimeout bounds waits for things that take milliseconds.
const testTimeout = time.Minute

// securedConfig returns the configuration of an agent on loopback with TLS and a gossip key.
func securedConfig(a *pkitest.Authority, role pki.Role, name, key string, join ...string) Config {
	f := a.Files(pki.Identity{Role: role, Region: "eu", Name: name})
	return Config{
		Name: name, Region: "eu", Ports: &Ports{}, Join: join,
		Server: &ServerConfig{Enabled: role == pki.Server, BootstrapExpect: 1},
		Client: &ClientConfig{Enabled: role == pki.Client, Drivers: []string{}},
		TLS:    &TLSConfig{CA: f.CA, Cert: f.Cert, Key: f.Key}, Gossip: &GossipConfig{Key: key},
	}
}

// startAgent runs an agent until the test ends, and waits until it is ready.
func startAgent(t *testing.T, conf Config) *Agent {
	t.Helper()
	return startAgentWith(t, conf, Options{})
}

func startAgentWith(t *testing.T, conf Config, opts Options) *Agent {
	t.Helper()
	opts.Version, opts.Logger = "test", slog.New(slog.DiscardHandler)
	a, err := New(conf, opts)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- a.Run(ctx) }()
	t.Cleanup(func() {
		stop()
		if err := <-done; err != nil {
			t.Errorf("agent %s: got %v from Run, want no error", conf.Name, err)
		}
	})
	select {
	case <-a.Ready():
	case err := <-done:
		done <- nil
		t.Fatalf("agent %s exited before it was ready: %v", conf.Name, err)
	case <-time.After(testTimeout):
		inconclusive.Fatalf(t, "agent %s did not become ready", conf.Name)
	}
	<-a.gossip.Ready() // its address is known
	return a
}

// getSelf requests the identity of the agent at an address.
func getSelf(t *testing.T, conf api.Config) error {
	t.Helper()
	c, err := api.New(conf)
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = c.Self(t.Context())
	return err
}

func TestHTTPS(t *testing.T) {
	ca, foreign := pkitest.New(t), pkitest.New(t)
	address := startAgent(t, securedConfig(ca, pki.Server, "s1", gossip.NewKey())).HTTPAddress()
	plain := startAgent(t, Config{Name: "p1", Ports: &Ports{}, Server: &ServerConfig{Enabled: true}}).HTTPAddress()
	host := strings.TrimPrefix(address, "https://")
	if host == address {
		t.Fatalf("got address %s, want HTTPS", address)
	}
	for _, c := range []struct {
		name    string
		conf    api.Config
		wantMsg string
	}{
		{"trusted", api.Config{Address: address, CACert: ca.CA()}, ""},
		{"without a scheme", api.Config{Address: host, CACert: ca.CA()}, ""},
		{"by its role", api.Config{Address: address, CACert: ca.CA(), TLSServerName: "server.eu.sheaf"}, ""},
		{"plain HTTP", api.Config{Address: "http://" + host}, "write SHEAF_ADDR with https://"},
		{"no authority", api.Config{Address: address}, "SHEAF_CACERT"},
		{"another authority", api.Config{Address: address, CACert: foreign.CA()}, "is this the right cluster?"},
		{"another name", api.Config{Address: address, CACert: ca.CA(), TLSServerName: "c1.client.eu.sheaf"}, "127.0.0.1"},
		{"HTTPS to plain HTTP", api.Config{Address: "https://" + strings.TrimPrefix(plain, "http://"), CACert: ca.CA()},
			"set SHEAF_ADDR=http://"},
		{"no such file", api.Config{Address: address, CACert: "/nowhere"}, "no such file"},
		{"half a client certificate", api.Config{Address: address, CACert: ca.CA(), ClientCert: "x"}, "set both"},
	} {
		err := getSelf(t, c.conf)
		if c.wantMsg == "" && err != nil || c.wantMsg != "" && !strings.Contains(errorWithHint(err), c.wantMsg) {
			t.Errorf("%s: got %q, want %q", c.name, errorWithHint(err), c.wantMsg)
		}
	}
}

// TestHTTPSHostNames: browsers may use the names in the certificate; any other name that points here is DNS
// rebinding.
func TestHTTPSHostNames(t *testing.T) {
	a := startAgent(t, securedConfig(pkitest.New(t), pki.Server, "s1", gossip.NewKey()))
	c := &http.Client{Transport: &http.Transport{TLSClientConfig: a.dialer.ServerTLS()}}
	defer c.CloseIdleConnections()
	for host, want := range map[string]int{"s1.server.eu.sheaf": 200, "S1.server.eu.sheaf:7610": 200, "localhost": 200, "10.1.2.3": 200,
		"evil.example.com": 403} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, a.HTTPAddress()+"/livez", nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Host = host
		resp, err := c.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != want {
			t.Errorf("addressed as %s: got %d, want %d", host, resp.StatusCode, want)
		}
	}
}

func TestHTTPSByCertificateOnly(t *testing.T) {
	ca, foreign := pkitest.New(t), pkitest.New(t)
	conf := securedConfig(ca, pki.Server, "s1", gossip.NewKey())
	conf.TLS.VerifyHTTPSClient = true
	address := startAgent(t, conf).HTTPAddress()
	jane := pki.Identity{Role: pki.CLI, Region: "eu", Name: "jane"}
	for _, c := range []struct {
		name    string
		files   pki.Files
		wantMsg string
	}{
		{"a person", ca.Files(jane), ""},
		{"a client", ca.Files(pki.Identity{Role: pki.Client, Region: "eu", Name: "c1"}), ""},
		{"nobody", pki.Files{}, "agent tls cert -cli"},
		{"another region", ca.Files(pki.Identity{Role: pki.CLI, Region: "us", Name: "jane"}), "rejects the certificate"},
		{"another cluster", foreign.Files(jane), "rejects the certificate"},
	} {
		err := getSelf(t, api.Config{Address: address, CACert: ca.CA(), ClientCert: c.files.Cert, ClientKey: c.files.Key})
		if c.wantMsg == "" && err != nil || c.wantMsg != "" && !strings.Contains(errorWithHint(err), c.wantMsg) {
			t.Errorf("%s: got %q, want %q", c.name, errorWithHint(err), c.wantMsg)
		}
	}
}

// TestNewCertificateWithoutRestart: certificates expire while agents run.
func TestNewCertificateWithoutRestart(t *testing.T) {
	ca := pkitest.New(t)
	a := startAgent(t, securedConfig(ca, pki.Server, "s1", gossip.NewKey()))
	serial := func() string {
		c := &http.Client{Transport: &http.Transport{TLSClientConfig: a.dialer.ServerTLS()}}
		defer c.CloseIdleConnections()
		resp, err := c.Get(a.HTTPAddress() + "/livez")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		return resp.TLS.PeerCertificates[0].SerialNumber.String()
	}
	before := serial()
	files := ca.Files(pki.Identity{Role: pki.Server, Region: "eu", Name: "s1"}) // overwrites the old ones
	if err := a.Reload(); err != nil || serial() == before {
		t.Errorf("after the reload (%v): got the old certificate, want the new one", err)
	}
	now := serial()
	if err := os.WriteFile(files.Cert, []byte("broken"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := a.Reload(); err == nil || serial() != now {
		t.Errorf("reloading a broken file: got %v, want an error and the old certificate", err)
	}
}

// logBuffer is a log that tests can wait for.
type logBuffer struct {
	mu      sync.Mutex
	buf     bytes.Buffer
	written chan struct{} // buffered, size 1
}

func newLogBuffer() *logBuffer { return &logBuffer{written: make(chan struct{}, 1)} }

func (h *logBuffer) Write(p []byte) (int, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	select {
	case h.written <- struct{}{}:
	default:
	}
	return h.buf.Write(p)
}

func (h *logBuffer) waitFor(t *testing.T, wantMsg string) {
	t.Helper()
	deadline := time.After(testTimeout)
	for {
		h.mu.Lock()
		data := h.buf.String()
		h.mu.Unlock()
		if strings.Contains(data, wantMsg) {
			return
		}
		select {
		case <-h.written:
		case <-deadline:
			t.Fatalf("want %q in the log, got:\n%s", wantMsg, data)
		}
	}
}

// TestForeignCluster: a client of another cluster that has the gossip key finds the servers, but cannot connect.
func TestForeignCluster(t *testing.T) {
	ca, foreign := pkitest.New(t), pkitest.New(t)
	key := gossip.NewKey()
	server := startAgent(t, securedConfig(ca, pki.Server, "s1", key))
	log := newLogBuffer()
	a, err := New(securedConfig(foreign, pki.Client, "c1", key, server.gossip.Address()),
		Options{Version: "test", Logger: slog.New(slog.NewTextHandler(log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- a.Run(ctx) }()
	log.waitFor(t, "unknown authority")
	stop()
	if err := <-done; err != nil {
		t.Errorf("foreign client: got %v from Run, want no error", err)
	}
	for n := range server.server.Snapshot().Nodes() {
		t.Errorf("got node %s, want none", n.Name)
	}
}

// TestInsecureIsLoggedAtEveryStart: every start without protection logs a warning.
func TestInsecureIsLoggedAtEveryStart(t *testing.T) {
	for _, c := range []struct{ advertise, wantMsg string }{
		{"192.0.2.1", "INSECURE"}, {"192.0.2.1", "INSECURE"}, {"127.0.0.1", "every user of this machine can run programs"},
	} {
		log := newLogBuffer()
		a, err := New(Config{Name: "n1", Bind: "127.0.0.1", Advertise: c.advertise, Insecure: true, Ports: &Ports{},
			Server: &ServerConfig{Enabled: true}}, Options{Logger: slog.New(slog.NewTextHandler(log, nil))})
		if err != nil {
			t.Fatal(err)
		}
		a.closeListeners()
		log.waitFor(t, c.wantMsg)
	}
}

// TestSecuredCluster: a client registers with its certificate, forwards requests over HTTPS, and takes part in a
// rotation of the gossip key.
func TestSecuredCluster(t *testing.T) {
	ca := pkitest.New(t)
	first, second := gossip.NewKey(), gossip.NewKey()
	server := startAgent(t, securedConfig(ca, pki.Server, "s1", first))
	client := startAgent(t, securedConfig(ca, pki.Client, "c1", first, server.gossip.Address()))

	c, err := api.New(api.Config{Address: client.HTTPAddress(), CACert: ca.CA()})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	nodes, _, err := c.Nodes(t.Context(), api.Read{})
	if err != nil || len(nodes) != 1 || nodes[0].Name != "c1" {
		t.Fatalf("nodes through a client: got %+v, %v, want c1", nodes, err)
	}

	// An agent's log is available through any other agent, client or server, which its certificate identifies.
	direct, err := api.New(api.Config{Address: server.HTTPAddress(), CACert: ca.CA()})
	if err != nil {
		t.Fatal(err)
	}
	defer direct.Close()
	for _, via := range []*api.Client{c, direct} {
		for _, name := range []string{"s1", "c1"} {
			lines := 0
			for _, err := range via.Monitor(t.Context(), api.MonitorOptions{Agent: name}) {
				if err != nil {
					t.Errorf("log of %s through %s: got %v, want no error", name, via.Address(), err)
				}
				lines++
				break
			}
			if lines == 0 {
				t.Errorf("log of %s through %s: got no lines, want some", name, via.Address())
			}
		}
	}

	key := func(data string) string {
		k, err := gossip.ParseKey(data)
		if err != nil {
			t.Fatal(err)
		}
		return gossip.KeyID(k)
	}
	expect := func(what string, got api.Keyring, err error, want ...api.GossipKey) {
		t.Helper()
		if err != nil || got.Members != 2 || got.Answered != 2 || len(got.Failed) > 0 || !slices.Equal(got.Keys, want) {
			t.Fatalf("%s: got %+v, %v, want %+v", what, got, err, want)
		}
	}
	change := func(operation, k string) (api.Keyring, error) {
		return c.ChangeKeyring(t.Context(), api.KeyringChange{Operation: operation, Key: k})
	}
	got, err := c.Keyring(t.Context())
	expect("list", got, err, api.GossipKey{ID: key(first), Installed: 2, Primary: 2})
	if _, err := change(api.KeyUse, second); sheaf.ClassOf(err) != sheaf.Conflict {
		t.Errorf("using a key that is not installed: got %v, want a conflict", err)
	}
	for _, k := range []string{"", "x", key(second)} {
		if _, err := change(api.KeyInstall, k); sheaf.ClassOf(err) != sheaf.Invalid {
			t.Errorf("install %q: got %v, want an invalid error", k, err)
		}
	}
	if _, err := change("list", first); sheaf.ClassOf(err) != sheaf.Invalid {
		t.Errorf("an unknown operation: got %v, want an invalid error", err)
	}
	got, err = change(api.KeyInstall, second)
	two := []api.GossipKey{{ID: key(first), Installed: 2, Primary: 2}, {ID: key(second), Installed: 2}}
	expect("install", got, err, two...)
	got, err = change(api.KeyUse, second)
	expect("use", got, err, api.GossipKey{ID: key(second), Installed: 2, Primary: 2}, api.GossipKey{ID: key(first), Installed: 2})
	got, err = change(api.KeyRemove, key(second))
	if err != nil || got.Answered != 0 || len(got.Failed) != 2 || !strings.Contains(got.Failed[0].Error, "in use") {
		t.Errorf("removing the primary key: got %+v, %v, want both agents to fail", got, err)
	}
	got, err = change(api.KeyRemove, key(first))
	expect("remove", got, err, api.GossipKey{ID: key(second), Installed: 2, Primary: 2})
}

// TestGossipAdvertises: with a wildcard to bind, gossip announced an address of its own choice.
func TestGossipAdvertises(t *testing.T) {
	a := startAgent(t, Config{Name: "a", Bind: "0.0.0.0", Advertise: "127.0.0.2", Insecure: true, Ports: &Ports{},
		Server: &ServerConfig{Enabled: true}})
	if got := a.gossip.Address(); !strings.HasPrefix(got, "127.0.0.2:") || strings.HasSuffix(got, ":0") {
		t.Errorf("got address %s, want a port of 127.0.0.2", got)
	}
}
