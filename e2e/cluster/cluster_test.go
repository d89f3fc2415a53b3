package cluster

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

// slots is how many tasks of the ledger job a client runs concurrently, given its configured resources.
const (
	slots   = 10
	taskCPU = 100
)

// cluster is a cluster with TLS and ACLs whose agents each have a machine.
type cluster struct {
	*harness.Cluster
	sharedT *harness.SharedT
	noopJob sheaf.Job // one partition that does nothing
}

// startCluster starts a cluster and waits until it accepts work. Clients have the drivers without requirements, unless their
// settings name others.
func startCluster(t *testing.T, conf harness.ClusterConfig) *cluster {
	t.Helper()
	c := &cluster{sharedT: &harness.SharedT{T: t}}
	conf.TLS, conf.ACL, conf.LogLevel, conf.Network = true, true, "debug", harness.NewNetwork(c.sharedT, harness.NextSubnet())
	if !strings.Contains(conf.ClientSettings, "drivers") {
		conf.ClientSettings += `
drivers = ["exec", "mock", "wasm"]`
	}
	conf.ClientSettings += fmt.Sprintf(`
resources {
  cpu    = %d
  memory = "64GiB"
  disk   = "64GiB"
  pids   = 100000
}`, slots*taskCPU)
	c.Cluster = harness.StartCluster(c.sharedT, conf)
	t.Cleanup(c.logStates)
	for _, a := range c.All() {
		harness.WaitFor(t, a.Name+" knows all agents", func() bool {
			members, err := harness.Probe(a.API.Members)
			return err == nil && len(members) == len(c.All())
		})
	}
	c.noopJob = c.Parse("job \"small\" {\n task \"noop\" {\n driver = \"mock\"\n }\n}\n")
	return c
}

// scenario is a subtest that injects faults into a shared cluster.
type scenario struct {
	name string
	run  func(*cluster, *testing.T)
}

// runScenarios runs scenarios in order. After each, the cluster must recover and its servers must agree.
func (c *cluster) runScenarios(list []scenario) {
	for _, s := range list {
		c.sharedT.Subtest(s.name, func(t *testing.T) {
			s.run(c, t)
			c.Recover()
			c.compareStates()
		})
	}
}

// logStates logs the state of each server if the test has failed.
func (c *cluster) logStates() {
	if !c.T.Failed() {
		return
	}
	for _, s := range c.Servers {
		st, err := harness.Probe(s.API.State)
		c.T.Logf("%s at %s: running %v, index %d, state %s %v", s.Name, s.Address, s.Running(), st.Index, st.Digest, err)
	}
}

// compareStates waits until all running servers have reported their state at the same index, and fails the test if two
// states differ at any index.
func (c *cluster) compareStates() {
	c.T.Helper()
	seen := map[uint64]map[string]string{} // index, server, digest
	harness.WaitFor(c.T, "all servers have reported the same index", func() bool {
		queried := 0
		for _, s := range c.Servers {
			if !s.Running() {
				continue
			}
			queried++
			st, err := harness.Probe(s.API.State)
			if err != nil {
				continue
			}
			if seen[st.Index] == nil {
				seen[st.Index] = map[string]string{}
			}
			seen[st.Index][s.Name] = st.Digest
			for other, digest := range seen[st.Index] {
				if digest != st.Digest {
					c.T.Fatalf("index %d: %s has state %s and %s has %s, want the same", st.Index, s.Name, st.Digest, other, digest)
				}
			}
		}
		for _, digests := range seen {
			if len(digests) == queried {
				return true
			}
		}
		return false
	})
}
