package harness

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

// ClusterConfig describes a cluster.
type ClusterConfig struct {
	Servers, Clients               int
	ServerSettings, ClientSettings string // HCL inside the server and client blocks
	NamePrefix                     string // agents are named server-1, client-1 and so on after it
	LogLevel                       string
	TLS                            bool     // also encrypts gossip
	ACL                            bool     // Start bootstraps a management token
	Insecure                       bool     // other users may use it without tokens
	Binary                         string   // default: the agent of this tree
	Keys                           *Keys    // default: new ones
	Network                        *Network // gives each agent a Machine; nil for loopback
}

// Cluster is a set of agents. They stop when the test ends.
type Cluster struct {
	T                testing.TB
	Config           ClusterConfig
	Dir              string // scratch directory for the test
	Shared           string // directory that jobs may read and write on every client
	Token            string
	Servers, Clients []*Agent
}

// StartCluster is NewCluster and Start.
func StartCluster(t testing.TB, conf ClusterConfig) *Cluster {
	t.Helper()
	c := NewCluster(t, conf)
	c.Start()
	return c
}

// NewCluster creates the agents of a cluster without starting them.
func NewCluster(t testing.TB, conf ClusterConfig) *Cluster {
	t.Helper()
	conf.Binary = cmp.Or(conf.Binary, Binary)
	if conf.Keys == nil {
		conf.Keys = NewKeys(t, conf.Binary)
	}
	c := &Cluster{T: t, Config: conf, Dir: TempDir(t), Shared: TempDir(t)}
	for i := range conf.Servers {
		c.Servers = append(c.Servers, c.NewServer(fmt.Sprint(conf.NamePrefix, "server-", i+1)))
	}
	for _, s := range c.Servers {
		s.Join = c.joinAddresses()
	}
	for i := range conf.Clients {
		c.Clients = append(c.Clients, c.NewClient(fmt.Sprint(conf.NamePrefix, "client-", i+1)))
	}
	t.Cleanup(c.stop)
	return c
}

// NewServer creates a server that will join the cluster. It is neither started nor added to Servers.
func (c *Cluster) NewServer(name string) *Agent {
	c.T.Helper()
	own := fmt.Sprintf("bootstrap_expect = %d\nsecrets_key_file = %q", c.Config.Servers, c.Config.Keys.SecretsKey)
	return c.newAgent(name, "server", ServerBlock(own, c.Config.ServerSettings))
}

// NewClient creates a client that will join the cluster. It is neither started nor added to Clients.
func (c *Cluster) NewClient(name string) *Agent {
	c.T.Helper()
	return c.newAgent(name, "client", c.ClientBlock())
}

// ClientBlock returns the client block of the cluster's clients.
func (c *Cluster) ClientBlock() string {
	return ClientBlock(fmt.Sprintf("file_root %q {\n  shared = true\n  writable = true\n}", c.Shared), c.Config.ClientSettings)
}

func (c *Cluster) newAgent(name, role, body string) (a *Agent) {
	c.T.Helper()
	conf := Config{Name: name, LogLevel: c.Config.LogLevel, Join: c.joinAddresses(), Body: body}
	if c.Config.Network != nil {
		a = c.Config.Network.NewMachine(name).NewAgent(conf)
	} else {
		a = NewAgent(c.T, conf)
	}
	if c.Config.TLS {
		a.Body += c.Config.Keys.blocks(role, name, cmp.Or(a.Bind, "127.0.0.1"))
		a.Address, a.CACert = "https://"+a.hostPort(a.Ports.HTTP), c.Config.Keys.CACert
	}
	if c.Config.Insecure {
		a.Body += "\ninsecure = true\n"
	}
	if c.Config.ACL {
		a.Body += "acl {\n  enabled = true\n}\n"
	}
	a.Binary, a.Token = c.Config.Binary, c.Token
	a.Connect()
	return a
}

// joinAddresses returns two servers, so that agents can rejoin while one is down.
func (c *Cluster) joinAddresses() (list []string) {
	for _, s := range c.Servers[:min(2, len(c.Servers))] {
		list = append(list, s.GossipAddress())
	}
	return list
}

// Start starts all agents, and waits until the cluster accepts work and every client is ready.
func (c *Cluster) Start() {
	c.T.Helper()
	c.Spawn()
	c.WaitReady()
}

// Spawn starts the agents that are not running, without waiting.
func (c *Cluster) Spawn() {
	c.T.Helper()
	for _, a := range c.All() {
		if !a.Running() {
			a.Spawn()
		}
	}
}

// WaitReady waits until all agents are ready and there is a leader. The first call bootstraps the ACL system.
func (c *Cluster) WaitReady() {
	c.T.Helper()
	for _, s := range c.Servers {
		s.WaitReady()
	}
	if c.Config.ACL && c.Token == "" {
		c.bootstrapACL()
	}
	for _, a := range c.Clients {
		a.WaitReady()
	}
	c.Leader()
	c.WaitNodes()
}

// bootstrapACL creates the first token. The test picks the secret, so that the request is idempotent: its response may be
// lost in an election, and the token is issued only once.
func (c *Cluster) bootstrapACL() {
	c.T.Helper()
	token := rand.Text() + rand.Text()
	_, err := TryQuery(c, func(ctx context.Context, a *Agent) (api.NewToken, error) { return a.API.BootstrapACL(ctx, token) })
	if err != nil && sheaf.ClassOf(err) != sheaf.Conflict {
		c.T.Fatalf("bootstrap the ACL system: %v", err)
	}
	c.SetToken(token)
}

// SetToken makes the API clients and commands of all agents use a token.
func (c *Cluster) SetToken(token string) {
	c.T.Helper()
	c.Token = token
	for _, a := range c.All() {
		a.Token = token
		a.Connect()
	}
}

// Recover undoes all faults: it heals the network, thaws and restarts agents, and waits until the cluster is ready.
func (c *Cluster) Recover() {
	c.T.Helper()
	c.heal()
	c.Start()
}

func (c *Cluster) heal() {
	c.T.Helper()
	for _, a := range c.All() {
		if a.Machine != nil {
			a.Machine.Heal()
			a.Machine.Thaw()
		}
	}
}

// stop stops all agents concurrently, as when an operator stops a whole cluster: none may wait long for another.
func (c *Cluster) stop() {
	c.heal()
	var wg sync.WaitGroup
	for _, a := range c.All() {
		wg.Go(a.Stop)
	}
	wg.Wait()
}

// All returns the agents, servers first.
func (c *Cluster) All() []*Agent { return slices.Concat(c.Servers, c.Clients) }

// Leader waits until a server leads, and returns it.
func (c *Cluster) Leader() (leader *Agent) {
	c.T.Helper()
	WaitFor(c.T, "there is a leader", func() bool { leader = LeaderAmong(c.Servers...); return leader != nil })
	return leader
}

// LeaderAmong returns the one of these servers that leads and serves consistent reads, or nil.
func LeaderAmong(servers ...*Agent) *Agent {
	for _, s := range servers {
		if !s.Running() {
			continue
		}
		address, err := Probe(s.API.Leader)
		i := slices.IndexFunc(servers, func(l *Agent) bool { return l.Running() && l.RPCAddress() == address })
		if err != nil || i < 0 {
			continue
		}
		if _, err := ReadNodes(servers[i].API); err == nil {
			return servers[i]
		}
	}
	return nil
}

// ReadNodes probes for the first page of nodes.
func ReadNodes(c *api.Client) ([]sheaf.Node, error) {
	return Probe(func(ctx context.Context) ([]sheaf.Node, error) {
		nodes, _, err := c.Nodes(ctx, api.Read{})
		return nodes, err
	})
}

// OtherServers returns the running servers except one. A test that needs the leader and its followers must call Leader only
// once, because the next call may return another server.
func (c *Cluster) OtherServers(except *Agent) []*Agent {
	return slices.DeleteFunc(slices.Clone(c.Servers), func(s *Agent) bool { return s == except || !s.Running() })
}

// WaitNodes waits until the servers consider every running client ready.
func (c *Cluster) WaitNodes() {
	c.T.Helper()
	WaitFor(c.T, "every client is ready", func() bool {
		nodes := c.Nodes()
		return !slices.ContainsFunc(c.Clients, func(a *Agent) bool { return a.Running() && nodes[a.Name].Status != sheaf.NodeReady })
	})
}
