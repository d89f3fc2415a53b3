package agent

import (
	"bytes"
	"crypto/tls"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/port"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/gossip"
	"github.com/sheaf-run/agent/internal/network/membership"
	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/internal/network/pki/pkitest"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
	"github.com/sheaf-run/agent/sheaf"
)

// signingCluster is one server that admits members.
type signingCluster struct {
	t                        *testing.T
	server                   *Agent
	api                      *api.Client
	serverToken, clientToken membership.Token
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func memberConfig(t *testing.T, role sheaf.MemberRole, name string) Config {
	conf := Config{Name: name, Bind: "127.0.0.1", Advertise: "127.0.0.1", DataDir: t.TempDir(), Ports: &Ports{},
		Client: &ClientConfig{Drivers: []string{}}, Cluster: &ClusterConfig{Role: string(role)}}
	for _, field := range []*int{&conf.Ports.HTTP, &conf.Ports.RPC, &conf.Ports.Gossip, &conf.Ports.Federation} {
		var err error
		*field, err = port.Free()
		must(t, err)
	}
	return conf
}

func startSigningCluster(t *testing.T, region string, federation *membership.Federation) *signingCluster {
	const management = "sheaf_MANAGEMENTMANAGEMENTMANAGE"
	conf := memberConfig(t, sheaf.MemberServer, "s1")
	m := conf.Member()
	must(t, m.Dir.CreateKeys(""))
	must(t, m.Bootstrap(t.Context(), region, management, federation))
	tokens, err := m.Dir.FirstTokens(management)
	must(t, err)
	c := &signingCluster{t: t, server: startAgent(t, conf), serverToken: tokens[0], clientToken: tokens[1]}
	c.api, err = api.New(api.Config{Address: c.server.HTTPAddress(), CACert: m.Dir.Path(membership.CAFile), Token: management})
	must(t, err)
	t.Cleanup(func() { c.api.Close() })
	return c
}

func (c *signingCluster) join(role sheaf.MemberRole, name string, token membership.Token) Config {
	conf := memberConfig(c.t, role, name)
	_, err := conf.Member().Join(c.t.Context(), c.server.conf.Endpoints().RPC, token, func() error { return nil })
	must(c.t, err)
	return conf
}

func awaitCondition(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(testTimeout); !holds(); <-time.After(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			inconclusive.Fatalf(t, "timed out waiting until %s", what)
		}
	}
}

// TestRemovedClient calls every method with the certificate of a removed client, also on a connection from before the removal.
func TestRemovedClient(t *testing.T) {
	c := startSigningCluster(t, "eu", nil)
	holder := startAgent(t, c.join(sheaf.MemberClient, "c1", c.clientToken))
	dir := c.join(sheaf.MemberClient, "c2", c.clientToken).Member().Dir
	cert, err := tls.LoadX509KeyPair(dir.Path(membership.CertFile), dir.Path(membership.KeyFile))
	must(t, err)
	toServer, err := dialerWithCerts(cert)(c.server.mux.Addr().String())
	must(t, err)
	defer toServer.Close()
	ping := func() codes.Code {
		return status.Code(invoke(t, toServer, wire.Servers_LeaderTerm_FullMethodName, &emptypb.Empty{}))
	}
	if got := ping(); got == codes.Unavailable || got == codes.PermissionDenied {
		t.Fatalf("a call before the removal: got %v, want a response", got)
	}
	_, err = c.api.RemoveMember(t.Context(), "c2")
	must(t, err)
	awaitCondition(t, "the server closes the connection", func() bool { return ping() == codes.Unavailable })

	messages := hostileMessages(string(holder.clients[0].ID()))
	for a, want := range map[*Agent]codes.Code{c.server: codes.Unavailable, holder: codes.PermissionDenied} {
		conn, err := dialerWithCerts(cert)(a.mux.Addr().String())
		must(t, err)
		for service, info := range a.grpc.GetServiceInfo() {
			for _, m := range info.Methods {
				method := "/" + service + "/" + m.Name
				message := messages[method]
				if message == nil {
					message = &emptypb.Empty{}
				}
				if err := invoke(t, conn, method, message); status.Code(err) != want {
					t.Errorf("%s of %s: got %v, want %v", method, a.conf.Name, err, want)
				}
			}
		}
		conn.Close()
	}
}

func TestOldServerSpendsNoToken(t *testing.T) {
	c := startSigningCluster(t, "eu", nil)
	conf := memberConfig(t, sheaf.MemberServer, "s2")
	dir := conf.Member().Dir
	pem, err := pki.NewKey()
	must(t, err)
	must(t, dir.Write(membership.KeyFile, pem))
	key, err := dir.Key(membership.KeyFile)
	must(t, err)
	_, err = membership.Call(t.Context(), []string{c.server.conf.Endpoints().RPC}, c.serverToken.CA, key, membership.Hello{Name: "s2",
		Role: sheaf.MemberServer, Level: level.Newest - 1, Token: c.serverToken.ID, Secret: c.serverToken.Secret,
		Endpoints: conf.Endpoints()})
	if sheaf.ClassOf(err) != sheaf.Denied || !strings.Contains(err.Error(), "level") {
		t.Errorf("got %v, want a rejection that names the level", err)
	}
	if used := c.server.server.Snapshot().ClusterToken(c.serverToken.ID).Public().Used; used != 0 {
		t.Errorf("uses of the token: got %d, want 0", used)
	}
}

func TestClientMissesKeyRotation(t *testing.T) {
	c := startSigningCluster(t, "eu", nil)
	conf := c.join(sheaf.MemberClient, "c1", c.clientToken)
	old, err := conf.Member().Dir.Read(membership.GossipKeyFile)
	must(t, err)
	next := gossip.NewKey()
	for _, change := range []api.KeyringChange{{Operation: api.KeyInstall, Key: next}, {Operation: api.KeyUse, Key: next},
		{Operation: api.KeyRemove, Key: string(bytes.TrimSpace(old))}} {
		_, err := c.api.ChangeKeyring(t.Context(), change)
		must(t, err)
	}
	startAgent(t, conf) // it is ready only once it has found a server
}

// TestRemoveServerWhoseAddressIsReused: the removal of a lost server took its successor out of raft.
func TestRemoveServerWhoseAddressIsReused(t *testing.T) {
	c := startSigningCluster(t, "eu", nil)
	lost, successor := c.join(sheaf.MemberServer, "lost", c.serverToken), memberConfig(t, sheaf.MemberServer, "successor")
	successor.Ports = lost.Ports
	_, err := successor.Member().Join(t.Context(), c.server.conf.Endpoints().RPC, c.serverToken, func() error { return nil })
	must(t, err)
	startAgent(t, successor)
	_, err = c.api.RemoveMember(t.Context(), "lost")
	must(t, err)
	if got := len(c.server.server.Members()); got != 2 {
		t.Errorf("got %d servers, want 2", got)
	}
}

func TestThreeRegions(t *testing.T) {
	eu := startSigningCluster(t, "eu", nil)
	created, err := eu.api.CreateClusterToken(t.Context(), api.ClusterTokenRequest{Role: sheaf.MemberRegion, Uses: 3})
	must(t, err)
	token, err := membership.ParseToken(created.Token)
	must(t, err)
	federation := &membership.Federation{Address: eu.server.conf.Endpoints().RPC, Token: token}
	us, asia := startSigningCluster(t, "us", federation), startSigningCluster(t, "asia", federation)
	for _, c := range []*signingCluster{eu, us, asia} {
		must(t, c.server.checkIn(t.Context(), c.server.conf.Member()))
		if cas, err := membership.Dir(c.server.conf.DataDir).Certificates(membership.RegionsFile); len(cas) != 3 {
			t.Errorf("region %s: got %d CAs, %v, want 3", c.server.conf.Federation.Name, len(cas), err)
		}
	}
	m := memberConfig(t, sheaf.MemberServer, "s1").Member()
	must(t, m.Dir.CreateKeys(""))
	if err := m.Bootstrap(t.Context(), "us", "any", federation); sheaf.ClassOf(err) != sheaf.Denied {
		t.Errorf("a second region us: got %v, want a rejection", err)
	}
	must(t, m.Bootstrap(t.Context(), "lost", "any", federation)) // it never starts
	_, err = eu.api.RemoveRegion(t.Context(), "lost", false)
	must(t, err)
	must(t, us.server.checkIn(t.Context(), us.server.conf.Member()))
	if cas, err := membership.Dir(us.server.conf.DataDir).Certificates(membership.RegionsFile); len(cas) != 3 {
		t.Errorf("after a removal: got %d CAs, %v, want 3", len(cas), err)
	}
}

func TestOwnCACannotSign(t *testing.T) {
	ca := pkitest.New(t)
	server := startAgent(t, securedConfig(ca, pki.Server, "s1", gossip.NewKey()))
	c, err := api.New(api.Config{Address: server.HTTPAddress(), CACert: ca.CA()})
	must(t, err)
	defer c.Close()
	_, err = c.CreateClusterToken(t.Context(), api.ClusterTokenRequest{Role: sheaf.MemberClient})
	if err == nil || !strings.Contains(err.Error(), "cannot sign") {
		t.Errorf("got %v, want an explanation that the servers cannot sign", err)
	}
}

// TestJoinNeedsTheSecret tries the public part of a token, for a new name and for that of a member.
func TestJoinNeedsTheSecret(t *testing.T) {
	c := startSigningCluster(t, "eu", nil)
	c.join(sheaf.MemberClient, "member", c.clientToken)
	key := c.server.server.Snapshot().Member(sheaf.MemberClient, "member").Key
	guessed := c.clientToken
	guessed.Secret = c.serverToken.Secret
	for _, name := range []string{"newcomer", "member"} {
		m := memberConfig(t, sheaf.MemberClient, name).Member()
		_, err := m.Join(t.Context(), c.server.conf.Endpoints().RPC, guessed, func() error { return nil })
		if sheaf.ClassOf(err) != sheaf.Denied {
			t.Errorf("%s: got %v, want a rejection", name, err)
		}
	}
	snap := c.server.server.Snapshot()
	if snap.Member(sheaf.MemberClient, "newcomer") != nil || snap.Member(sheaf.MemberClient, "member").Key != key {
		t.Error("the members have changed")
	}
}
