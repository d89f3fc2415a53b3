package upgrade

import (
	"context"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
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
	if from.level > 0 {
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
		id := ""
		if c.findServer(func(s api.Server) bool { id = s.ID; return s.Name == next.Name && s.Leader }) != nil {
			return true
		}
		if c.findServer(func(s api.Server) bool { id = s.ID; return s.Name == next.Name }) != nil {
			_, _ = harness.Probe(func(ctx context.Context) (any, error) { return nil, next.API.TransferLeadership(ctx, id) })
		}
		return false
	})
}
