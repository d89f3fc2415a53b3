package agent

import (
	"errors"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/network/gossip"
	"github.com/sheaf-run/agent/internal/network/membership"
	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/internal/network/pki/pkitest"
	"github.com/sheaf-run/agent/sheaf"
)

// checkNewKey installs a second gossip key, and checks how many keys each client then has.
func checkNewKey(t *testing.T, server *Agent, want map[*Agent]int) {
	t.Helper()
	_, err := server.keyring(t.Context(), &api.KeyringChange{Operation: api.KeyInstall, Key: gossip.NewKey()})
	must(t, err)
	for client, n := range want {
		if ids, _ := client.gossip.KeyIDs(); len(ids) != n {
			t.Errorf("%s: got %d keys, want %d", client.conf.Name, len(ids), n)
		}
	}
}

// TestRemovedClientGetsNoKey: the servers sent a new gossip key to a removed client that was still running.
func TestRemovedClientGetsNoKey(t *testing.T) {
	c := startSigningCluster(t, "eu", nil)
	kept := startAgent(t, c.join(sheaf.MemberClient, "kept", c.clientToken))
	removed := startAgent(t, c.join(sheaf.MemberClient, "removed", c.clientToken))
	_, err := c.api.RemoveMember(t.Context(), "removed")
	must(t, err)
	checkNewKey(t, c.server, map[*Agent]int{kept: 2, removed: 1})
}

func TestClientOfOwnCAGetsKey(t *testing.T) {
	ca, key := pkitest.New(t), gossip.NewKey()
	server := startAgent(t, securedConfig(ca, pki.Server, "s1", key))
	conf := securedConfig(ca, pki.Client, "c1", key)
	conf.Join = []string{server.gossip.Address()}
	checkNewKey(t, server, map[*Agent]int{startAgent(t, conf): 2})
}

// TestClientAddress: a client needed a fixed address. One that it was given must stay.
func TestClientAddress(t *testing.T) {
	c := startSigningCluster(t, "eu", nil)
	conf := c.join(sheaf.MemberClient, "c1", c.clientToken)
	for _, tc := range []struct{ bind, advertise, want string }{
		{"0.0.0.0", "", "127.0.0.1"},
		{"0.0.0.0", "127.0.0.2", "127.0.0.2"},
		{"127.0.0.2", "127.0.0.2", "127.0.0.2"},
	} {
		conf.Bind, conf.Advertise = tc.bind, tc.advertise
		if got, err := conf.Finalize(); err != nil || got.Advertise != tc.want {
			t.Errorf("bind %q, advertise %q: got %q, %v, want %q", tc.bind, tc.advertise, got.Advertise, err, tc.want)
		}
	}
}

// TestRemoveRunningRegion: a region could only be removed once its own operator had stopped it.
func TestRemoveRunningRegion(t *testing.T) {
	eu := startSigningCluster(t, "eu", nil)
	created, err := eu.api.CreateClusterToken(t.Context(), api.ClusterTokenRequest{Role: sheaf.MemberRegion, Uses: 2})
	must(t, err)
	token, err := membership.ParseToken(created.Token)
	must(t, err)
	federation := &membership.Federation{Address: eu.server.conf.Endpoints().RPC, Token: token}
	us, asia := startSigningCluster(t, "us", federation), startSigningCluster(t, "asia", federation)
	must(t, us.server.checkIn(t.Context(), us.server.conf.Member()))
	request := func(from *signingCluster, region string) error {
		c, err := api.New(api.Config{Address: from.server.HTTPAddress(), Region: region,
			CACert: from.server.conf.Member().Dir.Path(membership.CAFile)})
		must(t, err)
		defer c.Close()
		_, err = c.Regions(t.Context())
		return err
	}
	awaitCondition(t, "the regions are connected", func() bool {
		return errors.Join(request(us, "eu"), request(us, "asia"), request(eu, "us"), request(asia, "eu")) == nil
	})

	_, err = eu.api.RemoveRegionWith(t.Context(), api.RegionRemoval{Region: "us", Force: true})
	must(t, err)
	must(t, asia.server.checkIn(t.Context(), asia.server.conf.Member()))
	for _, region := range []string{"eu", "asia"} {
		if request(us, region) == nil {
			t.Errorf("a request of the removed region to %s: got a response, want an error", region)
		}
	}
	must(t, request(asia, "eu"))
}
