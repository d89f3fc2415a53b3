package cluster

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

// clocksJump: the clocks of all agents jump while they work, each in its own way, and later back. Then agents lead whose
// clocks have jumped. No work is lost or repeated, no run is deleted, and a token that is valid for an hour stays valid.
func clocksJump(c *cluster, t *testing.T) {
	const hour, days = time.Hour, 9 * 24 * time.Hour
	token := harness.Query(c.Cluster, "create a token", func(ctx context.Context, a *harness.Agent) (api.NewToken, error) {
		return a.API.CreateToken(ctx, api.TokenRequest{Name: "short", Type: sheaf.TokenManagement, TTL: sheaf.Duration(hour)})
	})
	l := newLedger(c, t, "clocks", 100, 100*time.Millisecond)
	l.waitMidway()
	leader := c.Leader()
	// The certificates of the test are valid since an hour ago.
	jumps := map[*harness.Agent]time.Duration{leader: days, c.OtherServers(leader)[0]: -hour * 9 / 10, c.OtherServers(leader)[1]: days,
		c.Clients[0]: days,
		c.Clients[1]: -hour * 9 / 10}
	for a, byNode := range jumps {
		a.SetClock(byNode)
	}
	c.waitAccepted("after-the-jump", c.Servers...)
	leader.Stop()
	others := c.OtherServers(leader)
	harness.WaitFor(t, "a server leads and notices that its clock has jumped", func() bool {
		next := harness.LeaderAmong(others...)
		return next != nil && strings.Contains(next.Log(), "this machine's clock jumped")
	})
	leader.Start()
	l.release()
	for _, p := range l.check() {
		if p.Failures != 0 || p.Losses != 0 {
			t.Errorf("partition %d: got %+v, want no failures or losses", p.Index, p)
		}
	}
	for _, a := range append(others, c.Clients...) {
		client := a.NewClient(api.Config{Token: token.Secret})
		if _, err := harness.Probe(client.ACLSelf); err != nil {
			t.Errorf("%s refuses a token that is valid for an hour: %v", a.Name, err)
		}
		a.SetClock(0)
	}
	c.waitAccepted("clocks-are-right", c.Servers...)
	c.checkAcknowledged(map[string]bool{"after-the-jump": true, "clocks-are-right": true})
	l.check()
}
