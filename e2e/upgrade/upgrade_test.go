package upgrade

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

// order is an order in which operators upgrade machines.
type order struct {
	name         string
	clientsFirst bool
	leaderLast   bool // upgrade the servers that follow before the one that leads
}

// TestUpgrade: a cluster of the last release is upgraded one agent at a time while it works, with default settings. No run is lost or
// fails, and the quickstart's job runs after each restart. The level of the log stays until all servers and clients support the next one,
// and until then each can go back. The cluster also takes a transient client, and with -long it joins a federation.
func TestUpgrade(t *testing.T) {
	t.Parallel()
	orders := []order{
		{name: "servers first, leader first"},
		{name: "servers first, leader last", leaderLast: true},
		{name: "clients first, leader first", clientsFirst: true},
		{name: "clients first, leader last", clientsFirst: true, leaderLast: true},
	}
	if !harness.Long {
		orders = orders[1:2]
	}
	for _, o := range orders {
		t.Run(o.name, func(t *testing.T) { upgradeAll(t, lastRelease, o) })
	}
}

// rollingUpgrade is an upgrade in progress.
type rollingUpgrade struct {
	t *testing.T
	*cluster
	*digestChecker
	*workload
	newerSnapshot []byte // snapshot of another cluster, at the newest level
	memberToken   string // token that may only use jobs
	quickstart    *quickstart
}

func upgradeAll(t *testing.T, from *release, o order) {
	c := startCluster(t, from, 3, 2)
	u := &rollingUpgrade{t: t, cluster: c, digestChecker: watchDigests(t, c, from.level),
		workload: startWorkload(t, c, from.agent, harness.Binary), memberToken: c.createMemberToken(), quickstart: newQuickstart(t)}
	sibling := c.startSibling()
	sibling.waitLevel(level.Newest)
	u.newerSnapshot = sibling.saveSnapshot()
	before := c.saveSnapshot()
	u.waitProgress()
	old := u.finishedRuns()
	if o.clientsFirst {
		u.upgradeFirstClient()
		u.upgradeLastClient()
	}

	first := u.nextServer(o)
	u.restart(first, harness.Binary)
	if harness.Long {
		u.restart(first, u.from.agent)
		u.checkStable()
		u.restart(first, harness.Binary)
	}
	u.checkMixedLeaders(first)
	u.restart(u.nextServer(o), harness.Binary)
	last := u.nextServer(o)
	u.checkLevelWaitsWhileDown(last)
	if o.clientsFirst {
		u.mayRise.Store(true)
		if from.hasOlderLevel() {
			u.raiseLevelWhileDown(first, last)
		}
		u.restart(last, harness.Binary)
		u.waitLevel(level.Newest)
		u.checkTransientClient()
		u.joinFederation(old)
	} else {
		u.restart(last, harness.Binary)
		u.quickstart.check(c, from.agent)
		u.checkClientsHoldLevel()
		u.upgradeFirstClient()
		u.checkClientsHoldLevel()
		u.checkTransientClient()
		if harness.Long {
			u.joinFederation(old)
		} else {
			u.checkDowngrade(u.Servers[0])
		}
		u.upgradeLastClient()
		u.waitLevel(level.Newest)
		u.quickstart.check(c, harness.Binary)
		if from.hasOlderLevel() {
			u.checkDowngradeRejected(u.Servers[0])
		}
	}

	u.checkStable()
	if from.hasOlderLevel() {
		checkOldServerRejected(c)
	}
	u.workload.stop()
	u.checkAll()
	u.checkCommittedOnce()
	sibling.restoreForeign(before, c)
}

// restart restarts an agent with a binary, and then runs the quickstart's job.
func (u *rollingUpgrade) restart(a *harness.Agent, binary string) {
	u.t.Helper()
	u.cluster.restart(a, binary)
	u.quickstart.check(u.cluster, harness.Binary)
}

// nextServer returns the server to upgrade next: among those of the last release, the leader or one that follows.
func (u *rollingUpgrade) nextServer(o order) *harness.Agent {
	u.t.Helper()
	leader := u.Leader()
	var remaining []*harness.Agent
	for _, s := range u.Servers {
		if s.Binary == u.from.agent && s != leader {
			remaining = append(remaining, s)
		}
	}
	if leader.Binary == u.from.agent && (!o.leaderLast || len(remaining) == 0) {
		return leader
	}
	return remaining[0]
}

// checkStable checks that work continues, that all servers agree, and that permissions are as before.
func (u *rollingUpgrade) checkStable() {
	u.t.Helper()
	u.waitProgress()
	u.waitCompared()
	u.checkMemberPermissions(u.memberToken)
}

// checkMixedLeaders lets a server of each version lead. Neither accepts a snapshot of a level that not all servers support.
func (u *rollingUpgrade) checkMixedLeaders(upgraded *harness.Agent) {
	u.t.Helper()
	for _, s := range u.Servers {
		if s != upgraded {
			u.transferLeadership(s)
			break
		}
	}
	if u.from.hasOlderLevel() {
		u.checkSnapshotRejected(u.newerSnapshot)
	}
	u.checkStable()
	u.transferLeadership(upgraded)
	if u.from.hasOlderLevel() {
		u.checkSnapshotRejected(u.newerSnapshot)
	}
	u.checkStable()
}

// checkLevelWaitsWhileDown stops the last server of the release. Work continues, and the level waits for that server.
func (u *rollingUpgrade) checkLevelWaitsWhileDown(last *harness.Agent) {
	u.t.Helper()
	last.Stop()
	if u.from.hasOlderLevel() {
		u.waitLevelHeldBy(last, false)
	}
	u.checkStable()
	if harness.Long {
		u.restart(last, u.from.agent)
	}
}

// waitLevelHeldBy waits until the leader says that a server keeps the log at the level of the release.
func (c *cluster) waitLevelHeldBy(server *harness.Agent, alive bool) {
	c.T.Helper()
	harness.WaitFor(c.T, "the level waits for "+server.Name, func() bool {
		l, err := harness.TryQuery(c.Cluster, func(ctx context.Context, a *harness.Agent) (api.Levels, error) { return a.API.Levels(ctx) })
		isServer := func(w api.LevelWait) bool { return strings.HasPrefix(w.ID, server.Name) && w.Alive == alive }
		return err == nil && l.Level == c.from.level && slices.ContainsFunc(l.Waits, isServer)
	})
}

// checkClientsHoldLevel checks that `agent operator level` names the clients of the last release and no other agent, once all servers are
// upgraded. The digestChecker notices if the level rises.
func (u *rollingUpgrade) checkClientsHoldLevel() {
	u.t.Helper()
	if !u.from.hasOlderLevel() {
		return
	}
	var got harness.Result
	if !harness.Eventually(harness.Timeout, func() bool {
		got = u.Leader().Run("operator", "level")
		isMisreported := func(a *harness.Agent) bool { return strings.Contains(got.Stdout, a.Name) != (a.Binary == u.from.agent) }
		return got.Code == 0 && !slices.ContainsFunc(u.All(), isMisreported)
	}) {
		u.t.Fatalf("got\n%s%s\nwant the names of the clients of %s, and of no other agent", got.Stdout, got.Stderr, u.from.version)
	}
}

// raiseLevelWhileDown upgrades the last server while another one is down, which had reported that it supports the next level. That
// one can no longer go back: the last release ends when it reads the new level in the log. This version then continues
// with the same data.
func (u *rollingUpgrade) raiseLevelWhileDown(down, last *harness.Agent) {
	u.t.Helper()
	var third *harness.Agent
	for _, s := range u.Servers {
		if s != down && s != last {
			third = s
		}
	}
	u.transferLeadership(third)
	harness.WaitFor(u.t, third.Name+" knows the level of "+down.Name, func() bool {
		l, err := harness.Probe(third.API.Levels)
		return err == nil && len(l.Waits) == 1
	})
	down.Stop()
	last.Stop()
	last.Binary = harness.Binary
	last.Spawn()
	stale := staleClient(last)
	harness.WaitFor(u.t, "the level rises while "+down.Name+" is down", func() bool {
		u.transferLeadership(third) // only this server knows the level of the one that is down
		l, err := harness.Probe(stale.Levels)
		return err == nil && l.Level == level.Newest
	})
	u.halting.Store(down)
	down.Binary = u.from.agent
	down.Spawn()
	select {
	case <-down.Process().Exited():
	case <-time.After(harness.Timeout):
		u.t.Errorf("the last release keeps running with a log of a newer level:\n%s", down.Process().Tail())
	}
	if output := down.Process().Tail(); !strings.Contains(output, "start a newer one") {
		u.t.Errorf("got log\n%s\nwant the reason why the last release exits", output)
	}
	u.halting.Store(nil)
	u.restart(down, harness.Binary)
	u.checkStable()
}

// checkDowngrade starts the last release on the data of an upgraded server, and then this version again. The release must work
// with that data, unless the level has risen.
func (u *rollingUpgrade) checkDowngrade(s *harness.Agent) {
	u.t.Helper()
	if u.from.hasOlderLevel() && u.mayRise.Load() {
		u.checkDowngradeRejected(s)
		return
	}
	u.restart(s, u.from.agent)
	u.waitCompared()
	u.restart(s, harness.Binary)
}

// upgradeFirstClient upgrades one of the two clients. It can go back.
func (u *rollingUpgrade) upgradeFirstClient() {
	u.t.Helper()
	u.restart(u.Clients[0], harness.Binary)
	if harness.Long {
		u.drain(u.Clients[0])
		u.drain(u.Clients[1])
		u.checkStable()
		u.restart(u.Clients[0], u.from.agent)
		u.checkStable()
		u.restart(u.Clients[0], harness.Binary)
	}
}

// upgradeLastClient moves outputs between the clients of both versions, and then upgrades the second. Only a ready client holds the level
// back, so if no server does, the level may rise as soon as that client has stopped.
func (u *rollingUpgrade) upgradeLastClient() {
	u.t.Helper()
	u.drain(u.Clients[0])
	u.drain(u.Clients[1])
	u.waitLevel(u.from.level)
	u.mayRise.Store(!slices.ContainsFunc(u.Servers, func(s *harness.Agent) bool { return s.Binary == u.from.agent }))
	u.restart(u.Clients[1], harness.Binary)
}

// drain moves the outputs of a client to the other one, and takes it back into use.
func (c *cluster) drain(a *harness.Agent) {
	c.T.Helper()
	harness.Query(c.Cluster, "drain "+a.Name, func(ctx context.Context, x *harness.Agent) (sheaf.DrainProgress, error) {
		return x.API.DrainNode(ctx, a.Name, api.DrainRequest{})
	})
	harness.WaitFor(c.T, a.Name+" is drained", func() bool {
		p, err := harness.TryQuery(c.Cluster, func(ctx context.Context, x *harness.Agent) (sheaf.DrainProgress, error) {
			p, _, err := x.API.DrainProgress(ctx, a.Name, api.Read{})
			return p, err
		})
		return err == nil && p.Running == 0 && p.Outputs == 0
	})
	harness.Query(c.Cluster, "take "+a.Name+" back into use", func(ctx context.Context, x *harness.Agent) (sheaf.Node, error) {
		return x.API.SetEligibility(ctx, a.Name, true)
	})
}

// waitLevel waits until all servers are at a level.
func (c *cluster) waitLevel(want int) {
	c.T.Helper()
	c.waitLevelBetween(want, want)
}

func (c *cluster) waitLevelBetween(lowest, highest int) {
	c.T.Helper()
	for _, s := range c.Servers {
		stale := staleClient(s)
		harness.WaitFor(c.T, fmt.Sprint(s.Name, " reaches level ", lowest), func() bool {
			l, err := harness.Probe(stale.Levels)
			return err == nil && lowest <= l.Level && l.Level <= highest
		})
	}
}

// saveSnapshot returns a snapshot of the cluster.
func (c *cluster) saveSnapshot() []byte {
	c.T.Helper()
	return harness.Query(c.Cluster, "save a snapshot", func(ctx context.Context, a *harness.Agent) ([]byte, error) {
		var b bytes.Buffer
		err := a.API.SaveSnapshot(ctx, &b)
		return b.Bytes(), err
	})
}
