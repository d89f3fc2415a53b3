package regions

import (
	"net/netip"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/s3test"
)

// region is a cluster with its own network, CA, gossip key and tokens. All call themselves "global", as clusters do by
// default; name is the one in the federation.
type region struct {
	*harness.Cluster
	*link
	name string
}

const clientSettings = `
drivers = ["exec", "mock", "wasm", "containerd"]
resources {
  cpu    = 1000
  memory = "16GiB"
  disk   = "16GiB"
  pids   = 10000
}`

// federationPort is the default port.
const federationPort = 7613

// newRegion creates a region with two clients, without starting it.
func (f *federation) newRegion(name string, subnet netip.Prefix, servers int) *region {
	f.t.Helper()
	network := harness.NewNetwork(f.t, subnet)
	r := &region{name: name, link: f.wan.connect(network)}
	bucket := s3test.ClientBlock(f.t, network.Serve(f.s3.Forwarder()))
	r.Cluster = harness.NewCluster(f.t, harness.ClusterConfig{
		Servers: servers, Clients: 2, ClientSettings: clientSettings + bucket, NamePrefix: name + "-", LogLevel: "debug",
		TLS: true, ACL: true, Network: network,
	})
	for _, a := range r.All() {
		a.Machine.IP("route", "add", "default", "via", router(network).String())
	}
	for _, s := range r.Servers {
		s.Ports.Federation = federationPort
	}
	return r
}

// connect returns an API client of an agent with a token, for a region; "" is the agent's own.
func connect(a *harness.Agent, region, token string) *api.Client {
	a.T.Helper()
	return a.NewClient(api.Config{Region: region, Token: token})
}
