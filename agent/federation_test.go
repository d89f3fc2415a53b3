package agent

import (
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/network/gossip"
	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/internal/network/pki/pkitest"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// writeTemp writes a file and returns its path.
func writeTemp(t *testing.T, data string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(data), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestFederationConfigErrors(t *testing.T) {
	short, empty, many := writeTemp(t, "c2hvcnQ=\n"), writeTemp(t, "\n"), writeTemp(t, strings.Repeat(gossip.NewKey()+"\n", 9))
	for _, c := range []struct {
		conf    Config
		wantMsg string
	}{
		{Config{Federation: &FederationConfig{Name: "e u"}}, `"e u"`},
		{Config{Federation: &FederationConfig{Name: "global"}}, "is ambiguous"},
		{Config{Federation: &FederationConfig{Name: "eu"}, Server: &ServerConfig{}, Client: &ClientConfig{Enabled: true}}, "only servers"},
		{Config{Federation: &FederationConfig{Name: "eu", CA: "x"}}, "add a tls block"},
		{Config{Federation: &FederationConfig{Name: "eu", KeyFile: "/nowhere"}}, "no such file"},
		{Config{Federation: &FederationConfig{Name: "eu", KeyFile: short}}, "key 1 cannot be used: it is 5 bytes long"},
		{Config{Federation: &FederationConfig{Name: "eu", KeyFile: empty}}, "has 0 keys"},
		{Config{Federation: &FederationConfig{Name: "eu", KeyFile: many}}, "has 9 keys"},
		{Config{Federation: &FederationConfig{Name: "eu"}, Bind: "10.0.0.5"}, "federation { key_file }"},
	} {
		if c.conf.Server == nil {
			c.conf.Server = &ServerConfig{Enabled: true}
		}
		if _, err := c.conf.Finalize(); !strings.Contains(errorWithHint(err), c.wantMsg) {
			t.Errorf("%+v: got %v, want %q", c.conf.Federation, errorWithHint(err), c.wantMsg)
		}
	}
	for _, c := range []struct {
		conf    FederationConfig
		wantMsg string
	}{
		{FederationConfig{Name: "eu", Join: []string{"us1.example.com"}}, "host:7613"},
		{FederationConfig{Name: "eu", Authoritative: "e/u"}, `"e/u"`},
	} {
		if _, err := New(Config{Name: "s1", Ports: &Ports{}, Server: &ServerConfig{Enabled: true}, Federation: &c.conf},
			Options{Logger: slog.New(slog.DiscardHandler)}); !strings.Contains(errorWithHint(err), c.wantMsg) {
			t.Errorf("%+v: got %v, want %q", c.conf, errorWithHint(err), c.wantMsg)
		}
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	port := l.Addr().(*net.TCPAddr).Port
	_, err = New(Config{Name: "s1", Ports: &Ports{Federation: port}, Server: &ServerConfig{Enabled: true},
		Federation: &FederationConfig{Name: "eu"}}, Options{Logger: slog.New(slog.DiscardHandler)})
	if sheaf.ClassOf(err) != sheaf.Unavailable || !strings.Contains(errorWithHint(err), strconv.Itoa(port)) {
		t.Errorf("with a port in use: got %v, want an unavailable error with the port", errorWithHint(err))
	}
}

// TestFederation: two clusters that are both called eu in their certificates reach each other's API. But the certificate
// of one opens nothing else of the other: not raft, not the services for nodes with their secrets.
func TestFederation(t *testing.T) {
	file, two := pkitest.New(t), pkitest.New(t)
	ca, key := writeTemp(t, string(file.Pair().Cert)+string(two.Pair().Cert)), writeTemp(t, gossip.NewKey())
	member := func(a *pkitest.Authority, name string, join ...string) *Agent {
		conf := securedConfig(a, pki.Server, "s1", gossip.NewKey())
		conf.Federation = &FederationConfig{Name: name, Authoritative: "paris", CA: ca, KeyFile: key, Join: join}
		return startAgent(t, conf)
	}
	paris := member(file, "paris")
	tokyo := member(two, "tokyo", paris.federation.Address())

	deadline := time.After(testTimeout)
	for {
		changed := paris.federation.Changed()
		list := paris.federation.List()
		if len(list) == 2 && list[1].Reachable && list[1].Servers[0].Leader && list[1].Cluster != "" {
			break
		}
		select {
		case <-changed:
		case <-deadline:
			t.Fatalf("got regions %+v, want tokyo reachable with a leader", list)
		}
	}
	transport, err := paris.federation.To("tokyo")
	if err != nil {
		t.Fatal(err)
	}
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://region/v1/agent/self", nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := transport.RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		t.Errorf("API of tokyo: got %s, want 200", resp.Status)
	}

	foreign, rpc := wire.Dialer{Keys: paris.keys}, tokyo.rpcListener.Addr().String()
	if conn, err := foreign.Raft(t.Context(), rpc); err == nil {
		conn.Close()
		t.Error("raft from another cluster: got a connection, want an error")
	}
	// Also callers that ignore the certificate of the port are rejected.
	dialUnverified := func(address string, protocol string) error {
		conn, err := tls.Dial("tcp", address, &tls.Config{InsecureSkipVerify: true,
			Certificates: []tls.Certificate{*paris.keys.Certificate()}, NextProtos: []string{protocol}})
		if err != nil {
			return err
		}
		defer conn.Close()
		conn.SetReadDeadline(time.Now().Add(testTimeout))
		_, err = conn.Read(make([]byte, 1))
		return err
	}
	for _, protocol := range []string{"h2", "sheaf-raft"} {
		if err := dialUnverified(rpc, protocol); err == nil || !strings.Contains(err.Error(), "certificate") {
			t.Errorf("%s on the RPC port: got %v, want a certificate error", protocol, err)
		}
	}
	if err := dialUnverified(tokyo.federation.Address(), "sheaf-raft"); err == nil {
		t.Error("raft on the federation port: got a response, want an error")
	}
	conn, err := paris.federation.Connect("tokyo")
	if err != nil {
		t.Fatal(err)
	}
	_, registerErr := wire.NewServersClient(conn).Register(t.Context(), &wire.RegisterRequest{})
	_, secretsErr := wire.NewServersClient(conn).ReadSecrets(t.Context(), &wire.ReadSecretsRequest{})
	_, leaveErr := wire.NewPeersClient(conn).Leave(t.Context(), &wire.LeaveRequest{})
	for _, err := range []error{registerErr, secretsErr, leaveErr} {
		if status.Code(err) != codes.Unimplemented {
			t.Errorf("RPC service on the federation port: got %v, want Unimplemented", err)
		}
	}
	if err := getSelf(t, api.Config{Address: tokyo.HTTPAddress(), CACert: file.CA()}); err == nil {
		t.Error("HTTPS to tokyo with the CA of paris: got no error, want one")
	}
}
