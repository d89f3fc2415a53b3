package nodes

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
)

// trio is a cluster of three servers and a client.
type trio struct {
	*harness.Cluster
	client *harness.Agent
	job    string // a small jobspec
}

func startTrio(t *testing.T) *trio {
	t.Helper()
	c := harness.StartCluster(t, harness.ClusterConfig{Servers: 3, Clients: 1, ClientSettings: jobtest.ExecOnly})
	return &trio{c, c.Clients[0], jobspec(t, jobtest.ShellJob("small", 1, "echo done", ""))}
}

// peers returns the servers as one agent sees them.
func (c *trio) peers(agent *harness.Agent) (list []api.Server) {
	c.T.Helper()
	r := agent.Run("operator", "raft", "list-peers", "-json")
	if r.Code != 0 {
		return nil // no leader at the moment
	}
	if err := json.Unmarshal([]byte(r.Stdout), &list); err != nil {
		c.T.Fatal(err)
	}
	return list
}

// waitVoters waits until exactly these servers vote, one leads, and all are healthy.
func (c *trio) waitVoters(servers ...*harness.Agent) (ids map[*harness.Agent]string, leader *harness.Agent) {
	c.T.Helper()
	harness.WaitFor(c.T, fmt.Sprintf("%d servers vote", len(servers)), func() bool {
		ids, leader = map[*harness.Agent]string{}, nil
		list := c.peers(servers[0])
		for _, p := range list {
			for _, a := range servers {
				if a.Address == "http://"+p.HTTP && p.Voter && p.Alive && p.Health != nil && p.Health.Healthy {
					ids[a] = p.ID
					if p.Leader {
						leader = a
					}
				}
			}
		}
		return len(list) == len(servers) && len(ids) == len(servers) && leader != nil
	})
	return ids, leader
}

// waitSameState waits until these servers have the same state.
func (c *trio) waitSameState(servers ...*harness.Agent) {
	c.T.Helper()
	harness.WaitFor(c.T, "all servers have the same state", func() bool {
		var first api.State
		for i, a := range servers {
			s, err := a.API.State(context.Background())
			if err != nil || i > 0 && s != first {
				return false
			}
			first = s
		}
		return true
	})
}

// TestOperatingServers performs an operator's tasks on three servers, with only the command line.
func TestOperatingServers(t *testing.T) {
	t.Parallel()
	c := startTrio(t)
	ids, leader := c.waitVoters(c.Servers...)
	c.MustRetry(leader, "operator", "autopilot", "set-config", "-server-stabilization-time", "0s")

	// Every agent accepts requests, whichever server leads.
	for i, next := range c.Servers {
		harness.WaitFor(t, "the next server leads", func() bool { // on an overloaded machine, another server may be elected
			if leader != next {
				c.client.Run("operator", "raft", "transfer-leadership", "-id", ids[next])
				_, leader = c.waitVoters(c.Servers...)
			}
			return leader == next
		})
		for j, a := range []*harness.Agent{c.client, c.Servers[(i+1)%3]} {
			c.MustRetry(a, "job", "run", "-q", "-id", fmt.Sprintf("led-%d-%d", i, j), c.job)
		}
	}
	_, leader = c.waitVoters(c.Servers...)

	// SIGTERM transfers leadership; an agent that gets a request in the meantime waits for the new leader.
	leader.Stop()
	c.MustRetry(c.client, "job", "run", "-q", "-id", "handed-on", c.job)
	leader.Start()
	_, leader = c.waitVoters(c.Servers...)

	// A saved state can be restored.
	saved := filepath.Join(t.TempDir(), "state.snap")
	c.MustRetry(c.client, "operator", "snapshot", "save", saved)
	c.MustRetry(leader, "job", "run", "-q", "-id", "too-late", c.job)
	broken := []byte(read(t, saved))
	broken[len(broken)/2] ^= 1
	if err := os.WriteFile(saved+".broken", broken, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"inspect", saved + ".broken"}, {"restore", saved + ".broken"}, {"inspect", c.job}} {
		if r := c.client.Run(append([]string{"operator", "snapshot"}, args...)...); r.Code != 2 ||
			!strings.Contains(r.Stderr, "not a complete snapshot") {
			t.Errorf("%v: got exit code %d, want 2 and the expected message\n%s", args, r.Code, r.Stderr)
		}
	}
	if out := harness.Run("operator", "snapshot", "inspect", saved).Stdout; !regexp.MustCompile(`(?m)^runs +7$`).MatchString(out) {
		t.Errorf("got\n%s\nwant 7 runs", out)
	}
	c.MustRetry(c.client, "operator", "snapshot", "restore", saved)
	if r := c.client.Run("job", "status", "too-late"); r.Code == 0 {
		t.Error("a run from after the snapshot still exists")
	}
	c.MustRetry(c.client, "job", "status", "handed-on")
	c.MustRetry(c.client, "job", "run", "-q", "-id", "restored", c.job)
	c.waitSameState(c.Servers...)

	// A corrupt store: its server prints the command to run, and afterwards rejoins the other two.
	ids, leader = c.waitVoters(c.Servers...)
	corrupted := c.Servers[0]
	if corrupted == leader {
		corrupted = c.Servers[1]
	}
	corrupted.Kill()
	log := filepath.Join(corrupted.DataDir, "server", "raft", "log.db")
	b := []byte(read(t, log))
	b[40] ^= 1 // in the first page, which is read at each start
	if err := os.WriteFile(log, b, 0o600); err != nil {
		t.Fatal(err)
	}
	corrupted.Spawn()
	if _, err := harness.Call(corrupted.Process().WaitReady); err == nil || corrupted.Running() {
		t.Fatalf("got error %v, want the server to exit because of its corrupt log", err)
	}
	advice := regexp.MustCompile("run `agent (operator raft reset [^`]*)`").FindStringSubmatch(corrupted.Log())
	if advice == nil || !strings.Contains(corrupted.Log(), log) {
		t.Fatalf("got log\n%s\nwant the corrupt file and the reset command", corrupted.Log())
	}
	if r := harness.Run(strings.Fields(advice[1])...); r.Code != 0 {
		t.Fatalf("agent %s: got exit code %d, want 0\n%s", advice[1], r.Code, r.Stderr)
	}
	corrupted.Start()
	now, leader := c.waitVoters(c.Servers...)
	if now[corrupted] == ids[corrupted] {
		t.Error("the reset server rejoined with its old ID")
	}
	c.waitSameState(c.Servers...)

	// A server leaves, and returns.
	leaver := c.Servers[2]
	harness.WaitFor(t, "a server leaves", func() bool {
		return !leaver.Running() || leaver.Run("server", "leave").Code == 0 // its response may be lost
	})
	if code := leaver.Process().State().ExitCode(); code != 0 {
		t.Errorf("after leaving: got exit code %d, want 0:\n%s", code, leaver.Log())
	}
	c.waitVoters(c.Servers[:2]...)
	leaver.Start()
	ids, leader = c.waitVoters(c.Servers...)

	// A lost quorum: writes fail, stale reads succeed, and the remaining server becomes a new cluster.
	remaining := c.Servers[0]
	for _, s := range c.Servers[1:] {
		s.Kill()
	}
	start := time.Now()
	// At first, the connection to the old leader may just break.
	harness.WaitFor(t, "a job is rejected without a quorum", func() bool {
		r := remaining.Run("job", "run", "-detach", "-id", "lost", c.job)
		if r.Code == 0 {
			t.Fatalf("a job was accepted without a quorum after %v", time.Since(start))
		}
		return strings.Contains(r.Stderr, "leader") || strings.Contains(r.Stderr, "agree")
	})
	harness.WaitFor(t, "the last server reports no leader", func() bool { return remaining.Run("job", "list").Code != 0 })
	if list := remaining.MustRun("job", "list", "-stale", "-q"); !strings.Contains(list, "restored\n") {
		t.Errorf("got stale list %q, want run restored in it", list)
	}
	remaining.Stop()
	peer := ""
	for _, p := range c.storedPeers(remaining) {
		if p.ID == ids[remaining] {
			peer = p.ID + "=" + p.Address
		}
	}
	if r := harness.Run("operator", "raft", "recover", "-data-dir", remaining.DataDir, "-peer", "somebody=127.0.0.1:1"); r.Code != 2 {
		t.Errorf("recover without this server: got exit code %d, want 2\n%s", r.Code, r.Stderr)
	}
	if r := harness.Run("operator", "raft", "recover", "-data-dir", remaining.DataDir, "-peer", peer); r.Code != 0 {
		t.Fatalf("recover: got exit code %d, want 0\n%s", r.Code, r.Stderr)
	}
	remaining.Start()
	c.waitVoters(remaining)
	remaining.MustRun("job", "status", "restored")
	remaining.MustRun("job", "run", "-q", "-id", "recovered", c.job)
}

// storedPeers returns the servers listed in a server's data directory.
func (c *trio) storedPeers(a *harness.Agent) (list []struct{ ID, Address string }) {
	c.T.Helper()
	if err := json.Unmarshal([]byte(read(c.T, a.DataDir, "server", "raft", "servers.json")), &list); err != nil {
		c.T.Fatal(err)
	}
	return list
}
