package agent

import (
	"context"
	"os/exec"

	"github.com/sheaf-run/agent/internal/network/gossip"
	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/internal/network/wire"
)

// DevConfig is the configuration of an agent for experiments: server and client in one, on loopback, with every driver enabled,
// every file readable and writable, all public web servers readable, notifications to this machine allowed, and nothing deleted
// to free disk space. With an empty data directory, nothing is kept after it stops.
//
// Such an agent is private unless Options.Open is set: it runs any program for its callers, so it serves only its own user and root.
func DevConfig(dataDir string, ports Ports) Config {
	return Config{
		Name: "dev", DataDir: dataDir, Ports: &ports,
		Server: &ServerConfig{Enabled: true, Notify: &NotifyConfig{Hosts: []string{"http://localhost:*", "http://127.0.0.1:*"}}},
		Client: &ClientConfig{
			Enabled: true, Drivers: withApptainer("wasm", "exec", "containerd", "mock"),
			FileRoots: []FileRoot{{Path: "/", Shared: true, Writable: true}}, HTTPS: []HTTPSConfig{{Pattern: "*"}},
			GC: &GCConfig{DiskUsage: 100, InodeUsage: 100}, // a personal disk, full of unrelated files
		},
	}
}

// initPrivateKeys creates the keys that protect RPC and raft. They exist only in memory: each start creates new ones, and nothing
// in the data directory depends on them.
func (a *Agent) initPrivateKeys() error {
	private, err := pki.NewPrivate(a.conf.Region)
	if err != nil {
		return err
	}
	keys, err := private.Keys(pki.Server, a.conf.Name)
	if err != nil {
		return err
	}
	a.private, a.keys, a.dialer = private, keys, wire.Dialer{Keys: keys}
	return nil
}

// extraClientDialer returns the dialer of an additional client. A private agent gives each client a certificate of its
// own, because a node's certificate must have its name.
func (a *Agent) extraClientDialer(name string) (wire.Dialer, error) {
	if a.private == nil {
		return a.dialer, nil
	}
	keys, err := a.private.Keys(pki.Client, name)
	return wire.Dialer{Keys: keys}, err
}

// gossipKeys returns the key of the gossip pool, nil for none, and the file that stores rotated keys.
func (a *Agent) gossipKeys() (key []byte, keyringFile string, err error) {
	if a.private != nil {
		key, err = gossip.ParseKey(gossip.NewKey())
		return key, "", err
	}
	key, err = a.conf.Gossip.key()
	return key, dataPath(a.conf.DataDir, "gossip/keyring.json"), err
}

// ClientDir returns the data directory of the agent's first client, which is temporary if the agent has none.
func (a *Agent) ClientDir() string { return a.clients[0].Dir() }

// Busy reports whether the agent's first client has a task that has not exited.
func (a *Agent) Busy(ctx context.Context) bool { return a.clients[0].Busy(ctx) }

// Flush makes the agent's first client start no more tasks, and waits until the results of those that have exited are committed.
func (a *Agent) Flush(ctx context.Context) { a.clients[0].Flush(ctx) }

// withApptainer adds apptainer to the default drivers of a user's own client, if it is installed.
func withApptainer(drivers ...string) []string {
	if _, err := exec.LookPath("apptainer"); err != nil {
		return drivers
	}
	return append(drivers, "apptainer")
}
