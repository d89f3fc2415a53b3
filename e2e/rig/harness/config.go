package harness

import (
	"cmp"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/port"
)

// Ports are an agent's listeners. A Federation of 0 is left out: 0.1.0 has no such port.
type Ports struct{ HTTP, RPC, Gossip, Federation int }

// defaultPorts are for agents that have a Machine to themselves.
var defaultPorts = Ports{HTTP: 7610, RPC: 7611, Gossip: 7612}

// FreePorts returns unused loopback ports for HTTP, RPC and gossip.
func FreePorts() (p Ports, err error) {
	for _, field := range []*int{&p.HTTP, &p.RPC, &p.Gossip} {
		if *field, err = port.Free(); err != nil {
			return p, err
		}
	}
	return p, nil
}

// FreePort returns an unused loopback port.
func FreePort(t testing.TB) int {
	t.Helper()
	p, err := port.Free()
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// Config is an agent's configuration file. Empty fields are left out.
type Config struct {
	Name, DataDir, Bind, LogLevel string
	Ports                         Ports
	Join                          []string // gossip addresses
	Body                          string   // further HCL, such as ServerBlock and ClientBlock
}

// ServerBlock returns an enabled server block with further settings.
func ServerBlock(settings ...string) string { return roleBlock("server", settings) }

// ClientBlock returns an enabled client block with further settings.
func ClientBlock(settings ...string) string { return roleBlock("client", settings) }

func roleBlock(role string, settings []string) string {
	return fmt.Sprintf("%s {\n  enabled = true\n%s\n}\n", role, strings.Join(settings, "\n"))
}

// RPCAddress returns the host and port of the agent's RPC listener.
func (c Config) RPCAddress() string { return c.hostPort(c.Ports.RPC) }

// GossipAddress returns the host and port that other agents join.
func (c Config) GossipAddress() string { return c.hostPort(c.Ports.Gossip) }

// FederationAddress returns the host and port that other regions join.
func (c Config) FederationAddress() string { return c.hostPort(c.Ports.Federation) }

func (c Config) hostPort(port int) string { return fmt.Sprint(cmp.Or(c.Bind, "127.0.0.1"), ":", port) }

// Write writes the configuration to a file.
func (c Config) Write(path string) error {
	var hcl strings.Builder
	for _, arg := range [][2]string{{"name", c.Name}, {"data_dir", c.DataDir}, {"bind", c.Bind}, {"log_level", c.LogLevel}} {
		if arg[1] != "" {
			fmt.Fprintf(&hcl, "%s = %q\n", arg[0], arg[1])
		}
	}
	if len(c.Join) > 0 {
		fmt.Fprintf(&hcl, "join = [\"%s\"]\n", strings.Join(c.Join, `", "`))
	}
	fmt.Fprintf(&hcl, "ports {\n  http = %d\n  rpc = %d\n  gossip = %d\n", c.Ports.HTTP, c.Ports.RPC, c.Ports.Gossip)
	if c.Ports.Federation != 0 {
		fmt.Fprintf(&hcl, "  federation = %d\n", c.Ports.Federation)
	}
	return os.WriteFile(path, []byte(hcl.String()+"}\n"+c.Body+"\n"), 0o600)
}
