package upgrade

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/trial"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

// order is an order in which people upgrade machines.
type order struct {
	name         string
	clientsFirst bool
	leaderLast   bool // upgrade the servers that follow before the one that leads
}

// TestUpgrade: a cluster of each release is upgraded machine by machine while it works. No run is lost or fails.
// The level of the log stays until all servers support the next one, and until then each can go back. Afterwards the
// cluster joins a federation.
func TestUpgrade(t *testing.T) {
	orders := []order{
		{name: "servers first, leader first"},
		{name: "servers first, leader last", leaderLast: true},
		{name: "clients first, leader first", clientsFirst: true},
		{name: "clients first, leader last", clientsFirst: true, leaderLast: true},
	}
	if !*trial.Long {
		orders = orders[1:2]
	}
	eachRelease(t, func(t *testing.T, from *release) {
		for _, o := range orders {
			t.Run(o.name, func(t *testing.T) { upgradeAll(t, from, o) })
		}
	})
}

// campaign is an upgrade in progress.
type campaign struct {
	t *testing.T
	*cluster
	*digests
	*work
	newer  []byte // snapshot of another cluster, at the newest level
	member string // token that may only use jobs
}

func upgradeAll(t *testing.T, from *release, o order) {
	c := found(t, from, 3, 2)
	u := &campaign{t: t, cluster: c, digests: watchDigests(t, c), work: beginWork(t, c), member: c.newMember()}
	elsewhere := c.beside()
	elsewhere.atLevel(level.Newest)
	u.newer = elsewhere.save()
	before := c.save()
	u.goesOn()
	old := u.ended()
	if o.clientsFirst {
		u.upgradeClients(func() {})
	}

	first := u.next(o)
	first.run(current)
	if *trial.Long {
		first.run(u.from.agent)
		u.settled()
		first.run(current)
	}
	u.underEither(first)
	u.next(o).run(current)
	u.lastServer(u.next(o), first)
	switch {
	case o.clientsFirst:
		u.joinFederation(old)
	case from.level < level.Regions || *trial.Long:
		u.upgradeClients(func() { u.joinFederation(old) })
	default:
		u.upgradeClients(func() { refusedByFormer(t, u.servers[0]) })
	}

	u.settled()
	newcomerRefused(c)
	u.work.stop()
	u.whole()
	u.committedOnce()
	elsewhere.restore(before, c)
}

// next returns the server to upgrade next: among those of the earlier release, the leader or one that follows.
func (u *campaign) next(o order) *agent {
	u.t.Helper()
	leader := u.leader()
	var left []*agent
	for _, s := range u.servers {
		if s.program == u.from.agent && s != leader {
			left = append(left, s)
		}
	}
	if leader.program == u.from.agent && (!o.leaderLast || len(left) == 0) {
		return leader
	}
	return left[0]
}

// settled checks that work goes on, that all servers agree, and that rights are as before.
func (u *campaign) settled() {
	u.t.Helper()
	u.goesOn()
	u.compare()
	u.mayOnlyUseJobs(u.member)
}

// underEither lets a server of each version lead. Neither accepts a snapshot of a level that not all servers support.
func (u *campaign) underEither(upgraded *agent) {
	u.t.Helper()
	for _, s := range u.servers {
		if s != upgraded {
			u.lead(s)
			break
		}
	}
	u.refuses(u.newer)
	trial.Await(u.t, "the leader is named as the server to upgrade", func() bool {
		l, err := ask(upgraded.api.Levels)
		named := len(l.Waits) == 1 && l.Waits[0].Leader
		return err == nil && l.Level == u.from.level && (named || u.from.level > level.First) // later leaders reply themselves
	})
	u.settled()
	u.lead(upgraded)
	u.refuses(u.newer)
	u.settled()
}

// lastServer upgrades the last server. The level waits for it, also while it is down and while its operator keeps the
// way back open.
func (u *campaign) lastServer(last, away *agent) {
	t := u.t
	t.Helper()
	waits := func(alive bool) {
		t.Helper()
		trial.Await(t, "the level waits for "+last.name, func() bool {
			l, err := someone(u.cluster, func(ctx context.Context, a *agent) (api.Levels, error) { return a.api.Levels(ctx) })
			return err == nil && l.Level == u.from.level && len(l.Waits) == 1 &&
				strings.HasPrefix(l.Waits[0].ID, last.name) && l.Waits[0].Alive == alive
		})
	}
	last.stop()
	waits(false)
	u.settled()
	last.limit = fmt.Sprint("max_level = ", u.from.level)
	last.run(current)
	waits(true)
	last.run(u.from.agent)
	u.compare()
	last.limit = ""
	u.mayRise.Store(true)
	if *trial.Long {
		u.riseWithout(away, last)
	}
	last.run(current)
	began := time.Now()
	u.atLevel(level.Newest)
	t.Logf("all servers reached the next level %s after the last one was healthy", time.Since(began).Round(time.Millisecond))
}

// riseWithout upgrades the last server while another one is down, which had reported that it supports the next level. That
// one can no longer go back: the earlier release ends when it reads the new level in the log. This version then continues
// with the same data.
func (u *campaign) riseWithout(away, last *agent) {
	u.t.Helper()
	var third *agent
	for _, s := range u.servers {
		if s != away && s != last {
			third = s
		}
	}
	u.lead(third)
	trial.Await(u.t, third.name+" has heard from "+away.name, func() bool {
		l, err := ask(third.api.Levels)
		return err == nil && len(l.Waits) == 1
	})
	away.stop()
	last.stop()
	last.program = current
	last.start()
	trial.Await(u.t, "the level rises while "+away.name+" is down", func() bool {
		u.lead(third) // only this server has heard from the one that is down
		l, err := ask(last.stale.Levels)
		return err == nil && l.Level == level.Newest
	})
	away.program = u.from.agent
	away.start()
	select {
	case <-away.exited:
	case <-time.After(trial.Patience):
		u.t.Errorf("the earlier release goes on with a log of a newer level:\n%s", tail(away.log))
	}
	if said := tail(away.log); !strings.Contains(said, "start a newer one") {
		u.t.Errorf("the earlier release does not say why it ends:\n%s", said)
	}
	away.run(current)
	u.settled()
}

// upgradeClients upgrades the clients. Outputs move between clients of different versions, and a client can go back.
// halfway is called while one client is still of the earlier release.
func (u *campaign) upgradeClients(halfway func()) {
	u.t.Helper()
	u.clients[0].run(current)
	halfway()
	u.drain(u.clients[0])
	u.drain(u.clients[1])
	if *trial.Long {
		u.settled()
		u.clients[0].run(u.from.agent)
		u.settled()
		u.clients[0].run(current)
	}
	u.clients[1].run(current)
}

// drain moves the outputs of a client to the other one, and takes it back into use.
func (c *cluster) drain(a *agent) {
	c.t.Helper()
	anyone(c, "drain "+a.name, func(ctx context.Context, x *agent) (sheaf.DrainProgress, error) {
		return x.api.DrainNode(ctx, a.name, api.DrainRequest{})
	})
	trial.Await(c.t, a.name+" is drained", func() bool {
		p, err := someone(c, func(ctx context.Context, x *agent) (sheaf.DrainProgress, error) {
			p, _, err := x.api.DrainProgress(ctx, a.name, api.Read{})
			return p, err
		})
		return err == nil && p.Running == 0 && p.Outputs == 0
	})
	anyone(c, "take "+a.name+" back into use", func(ctx context.Context, x *agent) (sheaf.Node, error) {
		return x.api.SetEligibility(ctx, a.name, true)
	})
}

// atLevel waits until all servers are at a level.
func (c *cluster) atLevel(want int) {
	c.t.Helper()
	for _, s := range c.servers {
		trial.Await(c.t, fmt.Sprint(s.name, " reaches level ", want), func() bool {
			l, err := ask(s.stale.Levels)
			return err == nil && l.Level == want
		})
	}
}

// save returns a snapshot of the cluster.
func (c *cluster) save() []byte {
	c.t.Helper()
	return anyone(c, "save a snapshot", func(ctx context.Context, a *agent) ([]byte, error) {
		var b bytes.Buffer
		err := a.api.SaveSnapshot(ctx, &b)
		return b.Bytes(), err
	})
}
