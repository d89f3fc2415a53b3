package agent

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/port"
	"github.com/sheaf-run/agent/internal/network/gossip"
	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/internal/network/pki/pkitest"
	"github.com/sheaf-run/agent/server"
	"github.com/sheaf-run/agent/server/consensus"
)

// launch runs an agent until stop is called or the test ends. It does not wait until the agent is ready.
func launch(t *testing.T, conf Config) (a *Agent, stop func()) {
	t.Helper()
	a, err := New(conf, Options{Version: "test", Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- a.Run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("agent %s: got %v, want no error", conf.Name, err)
		}
	})
	t.Cleanup(stop)
	return a, stop
}

// TestAllServersMove: no leader was elected after all servers had returned with new addresses, as pods do. They may
// also get each other's old addresses.
func TestAllServersMove(t *testing.T) {
	for name, c := range map[string]struct {
		tls   bool
		after []int // the new address of each server; before, server i has address i
	}{
		"new addresses, with TLS": {true, []int{3, 4, 5}},
		"exchanged addresses":     {false, []int{1, 2, 0}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var ports []Ports
			var join []string // stands for a DNS name
			for range 1 + slices.Max(c.after) {
				var p Ports
				for _, field := range []*int{&p.HTTP, &p.RPC, &p.Gossip} {
					var err error
					if *field, err = port.Free(); err != nil {
						t.Fatal(err)
					}
				}
				ports, join = append(ports, p), append(join, fmt.Sprint("127.0.0.1:", p.Gossip))
			}
			ca, key, dir := pkitest.New(t), gossip.NewKey(), t.TempDir()
			config := func(role pki.Role, name string, join []string) Config {
				conf := securedConfig(ca, role, name, key, join...)
				conf.DataDir, conf.Server.BootstrapExpect = filepath.Join(dir, name), 3
				if !c.tls {
					conf.TLS = nil
				}
				return conf
			}
			startServers := func(addresses []int) (servers []*Agent, stop func()) {
				var stops []func()
				var peers []string
				for _, address := range addresses {
					peers = append(peers, join[address])
				}
				for i, address := range addresses {
					conf := config(pki.Server, fmt.Sprint("s", i), peers)
					conf.Ports = new(ports[address])
					a, stop := launch(t, conf)
					servers, stops = append(servers, a), append(stops, stop)
				}
				return servers, func() {
					var wg sync.WaitGroup
					for _, stop := range stops {
						wg.Go(stop)
					}
					wg.Wait()
				}
			}
			// await waits until a leader has recorded the servers' addresses, and the client has a session after the given one.
			await := func(servers []*Agent, client *Agent, laterStopped uint64) (session uint64) {
				t.Helper()
				for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); <-time.After(20 * time.Millisecond) {
					for _, leader := range servers {
						members := leader.server.Members()
						recorded := !slices.ContainsFunc(servers, func(a *Agent) bool {
							return !slices.ContainsFunc(members, func(m server.Member) bool {
								return m.Name == a.conf.Name && m.Voter && m.Address == a.advertised(a.rpcListener)
							})
						})
						if !recorded || leader.server.VerifyRead(t.Context()) != nil {
							continue
						}
						if node := leader.server.Snapshot().Node(client.clients[0].ID()); node != nil && node.Session > laterStopped {
							return node.Session
						}
					}
				}
				t.Fatalf("got servers %+v, want a leader, three voters at their addresses, and the client", servers[0].server.Members())
				return 0
			}

			servers, stop := startServers([]int{0, 1, 2})
			client, _ := launch(t, config(pki.Client, "c", join))
			session := await(servers, client, 0)
			stop()
			for _, a := range servers { // the client may have registered again while they stopped
				if node := a.server.Snapshot().Node(client.clients[0].ID()); node != nil {
					session = max(session, node.Session)
				}
			}
			servers, _ = startServers(c.after)
			await(servers, client, session)
		})
	}
}

// TestServerIDAfterPowerFailure: the file was not synced, and a server with an empty one had no ID in gossip.
func TestServerIDAfterPowerFailure(t *testing.T) {
	conf := Config{Name: "s", DataDir: t.TempDir()}
	want, err := serverID(conf)
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(conf.DataDir, "server")
	if _, err := consensus.ReadIdentity(nil, dir, want, "eu"); err != nil {
		t.Fatal(err)
	}
	for name, lose := range map[string]func(path string) error{
		"empty":   func(path string) error { return os.Truncate(path, 0) },
		"zeros":   func(path string) error { return os.WriteFile(path, make([]byte, len(want)), 0o600) },
		"missing": os.Remove,
	} {
		if err := lose(filepath.Join(dir, "id")); err != nil {
			t.Fatal(err)
		}
		if got, err := serverID(conf); got != want || err != nil {
			t.Errorf("%s: got %q (%v), want %q", name, got, err, want)
		}
	}
}
