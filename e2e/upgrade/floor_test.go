package upgrade

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

var (
	// floorMessage is part of each message that rejects a peer below the floor.
	floorMessage = fmt.Sprint("needs level ", level.Floor)
	// heldLevel is that of the release before the last. Held at it, the last release is a peer below the floor, with no further build.
	heldLevel   = releases[len(releases)-2].level
	holdSetting = fmt.Sprint("max_level = ", heldLevel)
)

// newHeldCluster creates a cluster of the last release whose servers are all held below the floor.
func newHeldCluster(t *testing.T, conf harness.ClusterConfig) *cluster {
	t.Helper()
	conf.Binary, conf.ServerSettings = lastRelease.agent, holdSetting
	return newCluster(t, lastRelease, conf)
}

// upgradeHeld restarts a held server with this version, which accepts no max_level below the floor.
func (c *cluster) upgradeHeld(server *harness.Agent) {
	c.T.Helper()
	server.Body = strings.Replace(server.Body, holdSetting, "", 1)
	c.restart(server, harness.Binary)
}

// countRejections returns how many lines of an agent's log have floorMessage and name one of the peers.
func countRejections(a *harness.Agent, peers ...string) (n int) {
	for line := range strings.Lines(a.Log()) {
		isNamed := func(peer string) bool { return strings.Contains(line, peer) }
		if strings.Contains(line, floorMessage) && slices.ContainsFunc(peers, isNamed) {
			n++
		}
	}
	return n
}

// TestFloorStopsNewLeader: while another server is held below the floor, a server of this version that wins an election names that
// server and hands the leadership back. It leaves the log as the held servers can read it, so the cluster keeps working. The level rises to
// the floor once all servers are replaced, and further once the client is.
func TestFloorStopsNewLeader(t *testing.T) {
	t.Parallel()
	c := newHeldCluster(t, harness.ClusterConfig{Servers: 3, Clients: 1})
	c.Start()
	c.waitHealthy()
	c.waitLevel(heldLevel)
	digests, w := watchDigests(t, c, heldLevel), startWorkload(t, c, lastRelease.agent)
	for i := len(c.Servers) - 1; i > 0; i-- {
		upgraded, held := c.Servers[i], c.Servers[:i]
		c.upgradeHeld(upgraded)
		c.checkHandsBack(upgraded, held)
		checkServesOnlyOperators(t, upgraded)
		w.waitProgress()
		digests.waitCompared()
		c.waitLevel(heldLevel)
	}
	digests.mayRise.Store(true)
	c.upgradeHeld(c.Servers[0])
	c.waitLevel(level.Floor)
	c.restart(c.Clients[0], harness.Binary)
	c.waitLevel(level.Newest)
	w.waitProgress()
	digests.waitCompared()
	w.stop()
	w.checkAll()
}

// checkHandsBack offers the leadership to an upgraded server. That server must name a held one, and a held one must then lead.
func (c *cluster) checkHandsBack(upgraded *harness.Agent, held []*harness.Agent) {
	c.T.Helper()
	var names []string
	for _, s := range held {
		names = append(names, s.Name)
	}
	before := countRejections(upgraded, names...)
	harness.WaitFor(c.T, fmt.Sprintf("%s logs that one of %q holds it back", upgraded.Name, names), func() bool {
		if countRejections(upgraded, names...) > before {
			return true
		}
		c.requestTransfer(upgraded)
		return false
	})
	harness.WaitFor(c.T, "a held server leads", func() bool { return harness.LeaderAmong(held...) != nil })
	c.waitHealthy()
}

// checkServesOnlyOperators checks that an upgraded server rejects reads of its own state below the floor, except those about the cause.
func checkServesOnlyOperators(t *testing.T, upgraded *harness.Agent) {
	t.Helper()
	stale := staleClient(upgraded)
	if _, _, err := stale.Nodes(t.Context(), api.Read{Stale: true}); sheaf.ClassOf(err) != sheaf.Unavailable ||
		!strings.Contains(err.Error(), floorMessage) {
		t.Errorf("the nodes: got %v, want Unavailable with %q", err, floorMessage)
	}
	if l, err := stale.Levels(t.Context()); err != nil || l.Level != heldLevel {
		t.Errorf("the level: got %+v, %v, want %d", l, err, heldLevel)
	}
	if self, err := stale.Self(t.Context()); err != nil || self.Name != upgraded.Name {
		t.Errorf("the agent: got %+v, %v, want %s", self, err, upgraded.Name)
	}
}

// TestFloorIgnoresSilentServer: a dead server does not keep the others below the floor. It still holds back the levels above.
func TestFloorIgnoresSilentServer(t *testing.T) {
	t.Parallel()
	c := newHeldCluster(t, harness.ClusterConfig{Servers: 3})
	c.Start()
	c.waitHealthy()
	c.waitLevel(heldLevel)
	for _, s := range c.Servers {
		s.Stop()
	}
	c.Servers = c.Servers[1:]
	for _, s := range c.Servers {
		s.Body, s.Binary = strings.Replace(s.Body, holdSetting, "", 1), harness.Binary
		s.Spawn()
	}
	c.waitLevel(level.Floor)
}

// TestFloorStopsNewClient: a client of this version runs nothing for a server below the floor, which might halt at its reports. It logs
// why, and runs the job once the server is upgraded.
func TestFloorStopsNewClient(t *testing.T) {
	t.Parallel()
	c := newHeldCluster(t, harness.ClusterConfig{Servers: 1, Clients: 1})
	server, client := c.Servers[0], c.Clients[0]
	client.Binary = harness.Binary
	c.Start()
	c.waitLevel(heldLevel)
	harness.WriteFile(t, filepath.Join(c.Shared, "open"), "")
	c.Submit("waiting", fmt.Sprintf(gatedJob, c.Shared))
	harness.WaitFor(t, "the client logs why it runs nothing", func() bool { return countRejections(client, server.RPCAddress()) > 0 })
	if s, err := harness.ReadRun(server.API, "waiting"); err != nil || s.Status.Terminal() {
		t.Fatalf("got %+v, %v, want a server that responds and a run that waits", s, err)
	}
	server.Stop()
	if c.hasGatedStarted() {
		t.Fatalf("got a task that has started, want none at level %d", heldLevel)
	}

	c.upgradeHeld(server)
	c.WaitSuccess("waiting")
	if !c.hasGatedStarted() {
		t.Error("got no task that has started, want those of the run")
	}
}

// TestFloorRejectsOldClient: a server of this version rejects a client of a release below the floor. The client logs why and keeps
// retrying, and joins once it is upgraded.
func TestFloorRejectsOldClient(t *testing.T) {
	const minAttempts = 3
	t.Parallel()
	for _, from := range releases {
		if from.level >= level.Floor {
			continue
		}
		t.Run(from.version, func(t *testing.T) {
			c := newCluster(t, from, harness.ClusterConfig{Servers: 1})
			c.Start()
			client := c.NewClient("outdated")
			client.Binary = from.agent
			client.Spawn()
			harness.WaitFor(t, "the client has logged several rejections", func() bool {
				if !client.Running() {
					t.Fatalf("got a client that has ended with %s, want it to retry", client.Process().State())
				}
				return countRejections(client, "client "+client.Name) >= minAttempts
			})
			if nodes := c.Nodes(); len(nodes) > 0 {
				t.Errorf("got the nodes %+v, want none", nodes)
			}
			c.Clients = append(c.Clients, client)
			c.restart(client, harness.Binary)
			c.runJob("upgraded", manyJob)
		})
	}
}

// TestFloorRejectsHeldRegion: a region below the floor gets no share of a run, and the home logs why. The run ends after an upgrade.
func TestFloorRejectsHeldRegion(t *testing.T) {
	t.Parallel()
	current := newCluster(t, lastRelease, harness.ClusterConfig{Servers: 1, Clients: 1})
	held := newHeldCluster(t, harness.ClusterConfig{Servers: 1, Clients: 1, NamePrefix: "held-"})
	startRegions(t, current, held)
	held.waitLevel(heldLevel)
	current.Submit("mixed", fmt.Sprintf(mixedJob, false, filepath.Join(current.Shared, "in"), filepath.Join(held.Shared, "in")))
	harness.WaitFor(t, "the home logs the rejection", func() bool {
		return countRejections(current.Servers[0], "region "+remoteRegion) > 0
	})
	if runs := held.Runs(); len(runs) > 0 {
		t.Errorf("got the runs %+v in the held region, want none", runs)
	}

	held.upgradeHeld(held.Servers[0])
	held.restart(held.Clients[0], harness.Binary)
	current.WaitSuccess("mixed")
	const want = "eu first\nus first\n"
	if got, err := current.download(harness.Binary, "mixed"); err != nil || got["out/all"] != want {
		t.Errorf("got the result %q, %v, want %q", got, err, want)
	}
}
