package upgrade

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/port"
	"github.com/sheaf-run/agent/e2e/trial"
	"github.com/sheaf-run/agent/sheaf"
)

// cluster is servers and clients with certificates, a gossip key, ACLs and secrets.
type cluster struct {
	t       *testing.T
	from    *release // that it starts with
	dir     string
	shared  string // directory that jobs may read
	ca      string
	token   string
	join    string // gossip address of the first server
	servers []*agent
	clients []*agent
}

// found starts a cluster of a release and waits until it takes work.
func found(t *testing.T, from *release, servers, clients int) *cluster {
	t.Helper()
	c := newCluster(t, from)
	for i := range servers {
		c.servers = append(c.servers, c.agent(fmt.Sprint("server-", i+1), fmt.Sprint("bootstrap_expect = ", servers)))
	}
	for i := range clients {
		c.clients = append(c.clients, c.agent(fmt.Sprint("client-", i+1), ""))
	}
	for _, a := range c.all() {
		a.program = c.from.agent
		a.start()
	}
	for _, a := range c.servers {
		a.await()
	}
	c.bootstrap()
	for _, a := range c.clients {
		a.await()
	}
	c.healthy()
	if from.level > 0 {
		c.atLevel(from.level)
	}
	return c
}

// beside starts another cluster with the same certificates and keys: one server of this version.
func (c *cluster) beside() *cluster {
	c.t.Helper()
	other := &cluster{t: c.t, from: c.from, dir: c.dir, shared: c.shared, ca: c.ca}
	other.servers = []*agent{other.agent("server-elsewhere", "bootstrap_expect = 1")}
	other.servers[0].program = current
	other.servers[0].start()
	other.servers[0].await()
	other.bootstrap()
	return other
}

// newCluster creates the certificates and keys of a cluster with the commands of a release.
func newCluster(t *testing.T, from *release) *cluster {
	t.Helper()
	c := &cluster{t: t, from: from, dir: t.TempDir()}
	c.shared, c.ca = filepath.Join(c.dir, "shared"), filepath.Join(c.dir, "ca.pem")
	if err := os.Mkdir(c.shared, 0o755); err != nil {
		t.Fatal(err)
	}
	c.offline(c.from.agent, "tls", "init", "-dir", c.dir)
	trial.Write(t, filepath.Join(c.dir, "gossip.key"), c.offline(c.from.agent, "gossip", "keygen"))
	trial.Write(t, filepath.Join(c.dir, "secrets.key"), c.offline(c.from.agent, "secret", "keygen"))
	return c
}

// offline runs a command that needs no agent, and returns its output.
func (c *cluster) offline(program string, args ...string) string {
	c.t.Helper()
	out, err := exec.Command(program, args...).Output()
	if err != nil {
		var exit *exec.ExitError
		if errors.As(err, &exit) {
			out = exit.Stderr
		}
		c.t.Fatalf("agent %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// agent creates a server with additional lines in its server block, or a client if the name says so.
func (c *cluster) agent(name, server string) *agent {
	c.t.Helper()
	a := &agent{t: c.t, c: c, name: name, dir: filepath.Join(c.dir, name), file: filepath.Join(c.dir, name+".hcl"),
		log: filepath.Join(c.dir, name+".log"), server: strings.HasPrefix(name, "server")}
	var ports [3]int
	for i := range ports {
		var err error
		if ports[i], err = port.Free(); err != nil {
			c.t.Fatal(err)
		}
	}
	a.address = fmt.Sprint("https://127.0.0.1:", ports[0])
	if c.join == "" {
		c.join = fmt.Sprint("127.0.0.1:", ports[2])
	}
	role, block := "client", clientBlock(c.shared)
	if a.server {
		role, block = "server", fmt.Sprintf(`
server {
  enabled = true
  secrets_key_file = %q
  %s
}`, filepath.Join(c.dir, "secrets.key"), server)
	}
	c.offline(c.from.agent, "tls", "cert", "-dir", c.dir, "-"+role, "-name", name, "-ip", "127.0.0.1")
	cert := filepath.Join(c.dir, "global-"+role+"-"+name)
	a.config = fmt.Sprintf(`name     = %q
data_dir = %q
bind     = "127.0.0.1"
join     = [%q]
ports {
  http   = %d
  rpc    = %d
  gossip = %d
}
acl {
  enabled = true
}
tls {
  ca   = %q
  cert = %q
  key  = %q
}
gossip {
  key_file = %q
}
%s
`, name, a.dir, c.join, ports[0], ports[1], ports[2], c.ca, cert+".pem", cert+"-key.pem", filepath.Join(c.dir, "gossip.key"), block)
	a.connect()
	c.t.Cleanup(func() {
		a.stop()
		if c.t.Failed() {
			c.t.Logf("%s ends its log with\n%s", name, tail(a.log))
		}
	})
	return a
}

// clientBlock returns the configuration of a client that may read a directory.
func clientBlock(shared string) string {
	return fmt.Sprintf(`
client {
  enabled = true
  drivers = ["exec", "mock"]
  slots   = 8
  file_root %q {
    shared = true
  }
}`, shared)
}

// bootstrap creates the first token, and makes the test use it.
func (c *cluster) bootstrap() {
	c.t.Helper()
	c.token = rand.Text() + rand.Text() // chosen here, so that a lost answer does no harm
	anyone(c, "the first token", func(ctx context.Context, a *agent) (api.NewToken, error) {
		made, err := a.api.BootstrapACL(ctx, c.token)
		if sheaf.ClassOf(err) == sheaf.Conflict {
			err = nil
		}
		return made, err
	})
	for _, a := range c.all() {
		a.connect()
	}
}

// all returns the agents, servers first.
func (c *cluster) all() []*agent { return slices.Concat(c.servers, c.clients) }

// healthy waits until all servers are healthy and all clients are ready.
func (c *cluster) healthy() {
	c.t.Helper()
	trial.Await(c.t, "the cluster is healthy", func() bool {
		for _, a := range c.all() {
			if !a.up.Load() {
				continue
			}
			state, err := ask(a.api.AutopilotState)
			if err != nil || !state.Healthy || len(state.Servers) != len(c.servers) {
				return false
			}
			nodes, err := ask(func(ctx context.Context) ([]sheaf.Node, error) {
				nodes, _, err := a.api.Nodes(ctx, api.Read{})
				return nodes, err
			})
			ready := 0
			for _, n := range nodes {
				if n.Status == sheaf.NodeReady {
					ready++
				}
			}
			return err == nil && ready == len(c.clients)
		}
		return false
	})
}

// leader returns the server that leads.
func (c *cluster) leader() (leader *agent) {
	c.t.Helper()
	trial.Await(c.t, "there is a leader", func() bool {
		leader = c.serverOf(func(s api.Server) bool { return s.Leader })
		return leader != nil
	})
	return leader
}

// serverOf returns the first server of the raft configuration that satisfies good, or nil.
func (c *cluster) serverOf(good func(api.Server) bool) *agent {
	for _, a := range c.all() {
		if !a.up.Load() {
			continue
		}
		peers, err := ask(func(ctx context.Context) ([]api.Server, error) { return a.api.RaftPeers(ctx, false) })
		if err != nil {
			continue
		}
		for _, p := range peers {
			if good(p) {
				for _, s := range c.servers {
					if s.name == p.Name {
						return s
					}
				}
			}
		}
		return nil
	}
	return nil
}

// lead makes a server the leader.
func (c *cluster) lead(next *agent) {
	c.t.Helper()
	trial.Await(c.t, next.name+" leads", func() bool {
		id := ""
		if c.serverOf(func(s api.Server) bool { id = s.ID; return s.Name == next.name && s.Leader }) != nil {
			return true
		}
		if c.serverOf(func(s api.Server) bool { id = s.ID; return s.Name == next.name }) != nil {
			_, _ = ask(func(ctx context.Context) (any, error) { return nil, next.api.TransferLeadership(ctx, id) })
		}
		return false
	})
}

// anyone asks one agent after another until one answers. Errors of the request itself fail the test.
func anyone[T any](c *cluster, what string, question func(context.Context, *agent) (T, error)) T {
	c.t.Helper()
	answer, err := someone(c, question)
	if err != nil {
		c.t.Fatalf("%s: %v", what, err)
	}
	return answer
}

// someone is like anyone, for goroutines that must not end the test.
func someone[T any](c *cluster, question func(context.Context, *agent) (T, error)) (answer T, err error) {
	for deadline := time.Now().Add(trial.Patience); time.Now().Before(deadline); <-time.After(trial.PollEvery) {
		for _, a := range c.all() {
			if !a.up.Load() {
				continue
			}
			if answer, err = ask(func(ctx context.Context) (T, error) { return question(ctx, a) }); err == nil {
				return answer, nil
			}
			err = fmt.Errorf("%s: %w", a.name, err)
			if class := sheaf.ClassOf(err); class == sheaf.NotFound || class == sheaf.Denied || class == sheaf.Invalid ||
				class == sheaf.Conflict {
				return answer, err
			}
		}
	}
	return answer, err
}
