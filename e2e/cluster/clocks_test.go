package cluster

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

// clocksJump: the clocks of all agents jump while they work, each in its own way, and later back. Then agents lead whose
// clocks have jumped. No work is lost or repeated, no run is deleted, and a token that is valid for an hour stays valid
// (G15).
func clocksJump(c *cluster, t *testing.T) {
	const hour, days = time.Hour, 9 * 24 * time.Hour
	token := anyone(c, "a token", func(ctx context.Context, a *agent) (api.NewToken, error) {
		return a.api.CreateToken(ctx, api.TokenRequest{Name: "short", Type: sheaf.TokenManagement, TTL: sheaf.Duration(hour)})
	})
	l := newLedger(c, t, "clocks", 100, 100*time.Millisecond)
	l.midway()
	leader := c.leader()
	// The certificates of the test are valid since an hour ago.
	jumps := map[*agent]time.Duration{leader: days, c.besides(leader)[0]: -hour * 9 / 10, c.besides(leader)[1]: days, c.clients[0]: days,
		c.clients[1]: -hour * 9 / 10}
	for a, by := range jumps {
		a.SetClock(by)
	}
	accepted(t, "after-the-jump", c.servers...)
	leader.stop()
	rest := c.besides(leader)
	await(t, "a server leads and notices that its clock has jumped", func() bool {
		next := c.leads(rest...)
		return next != nil && strings.Contains(read(t, next.log), "this machine's clock jumped")
	})
	leader.start()
	leader.await()
	l.release()
	for _, p := range l.check() {
		if p.Failures != 0 || p.Losses != 0 {
			t.Errorf("jumping clocks cost partition %d a try: %+v", p.Index, p)
		}
	}
	for _, a := range append(rest, c.clients...) {
		conf := c.trust.client(a)
		conf.Token = token.Secret
		client, err := api.New(conf)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := ask(a, client.ACLSelf); err != nil {
			t.Errorf("%s refuses a token that is valid for an hour: %v", a.name, err)
		}
		client.Close()
		a.SetClock(0)
	}
	accepted(t, "clocks-are-right", c.servers...)
	c.acknowledged(map[string]bool{"after-the-jump": true, "clocks-are-right": true})
	l.check()
}
