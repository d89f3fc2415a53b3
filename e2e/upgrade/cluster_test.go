package upgrade

import (
	"context"
	"slices"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/level"
)

// cluster is a cluster with TLS, encrypted gossip, ACLs and secrets.
type cluster struct {
	*harness.Cluster
	from *release // the release that it started with
}

// newCluster creates a cluster without starting it.
func newCluster(t testing.TB, from *release, conf harness.ClusterConfig) *cluster {
	t.Helper()
	conf.TLS, conf.ACL, conf.ClientSettings = true, true, "drivers = [\"exec\", \"mock\"]\nslots = 8"
	return &cluster{harness.NewCluster(t, conf), from}
}

// startCluster starts a cluster of a release and waits until it accepts work.
func startCluster(t *testing.T, from *release, servers, clients int) *cluster {
	t.Helper()
	c := newCluster(t, from, harness.ClusterConfig{Servers: servers, Clients: clients, Binary: from.agent})
	c.Start()
	c.waitHealthy()
	if from.level > level.First { // 0.1.0 does not report a level
		c.waitLevel(from.level)
	}
	return c
}

// startSibling starts another cluster with the same keys: one server of this version.
func (c *cluster) startSibling() *cluster {
	c.T.Helper()
	sibling := newCluster(c.T, c.from, harness.ClusterConfig{Servers: 1, NamePrefix: "sibling-", Keys: c.Config.Keys})
	sibling.Start()
	return sibling
}

// restart restarts an agent with a binary, and waits until the cluster is healthy, as operators do.
func (c *cluster) restart(a *harness.Agent, binary string) {
	c.T.Helper()
	a.Stop()
	a.Binary = binary
	a.Start()
	c.waitHealthy()
}

// stopAndUpgrade stops all agents, and starts them with this version: the upgrade that works from every release.
func (c *cluster) stopAndUpgrade() {
	c.T.Helper()
	for _, a := range slices.Concat(c.Clients, c.Servers) {
		a.Stop()
		a.Binary = harness.Binary
	}
	c.Start()
	c.waitHealthy()
	c.waitLevel(level.Newest)
}

// cli returns the command line of the version that the first server runs.
func (c *cluster) cli() harness.Command {
	return harness.Command{Binary: c.Servers[0].Binary, Env: c.Servers[0].Env()}
}

// waitHealthy waits until autopilot considers all servers healthy, and all clients are ready.
func (c *cluster) waitHealthy() {
	c.T.Helper()
	harness.WaitFor(c.T, "the cluster is healthy", func() bool {
		state, err := harness.TryQuery(c.Cluster, func(ctx context.Context, a *harness.Agent) (api.AutopilotState, error) {
			return a.API.AutopilotState(ctx)
		})
		return err == nil && state.Healthy && len(state.Servers) == len(c.Servers)
	})
	c.WaitNodes()
}

// staleClient returns a client that reads the server's own state.
func staleClient(server *harness.Agent) *api.Client {
	return server.NewClient(api.Config{Token: server.Token, Stale: true})
}

// findServer returns the first server of the raft configuration that matches, or nil.
func (c *cluster) findServer(match func(api.Server) bool) *harness.Agent {
	for _, a := range c.All() {
		if !a.Running() {
			continue
		}
		peers, err := harness.Probe(func(ctx context.Context) ([]api.Server, error) { return a.API.RaftPeers(ctx, false) })
		if err != nil {
			continue
		}
		for _, p := range peers {
			if match(p) {
				for _, s := range c.Servers {
					if s.Name == p.Name {
						return s
					}
				}
			}
		}
		return nil
	}
	return nil
}

// transferLeadership makes a server the leader.
func (c *cluster) transferLeadership(next *harness.Agent) {
	c.T.Helper()
	harness.WaitFor(c.T, next.Name+" leads", func() bool {
		if c.findServer(func(s api.Server) bool { return s.Name == next.Name && s.Leader }) != nil {
			return true
		}
		c.requestTransfer(next)
		return false
	})
}

// requestTransfer asks the leader once to hand over to a server. The request may fail, so callers wait for its effect.
func (c *cluster) requestTransfer(next *harness.Agent) {
	id := ""
	if c.findServer(func(s api.Server) bool { id = s.ID; return s.Name == next.Name }) != nil {
		_, _ = harness.Probe(func(ctx context.Context) (any, error) { return nil, next.API.TransferLeadership(ctx, id) })
	}
}
