package regions

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

// detectionLimit is how soon other regions report that one cannot be reached, and how long a request for it takes at most.
const detectionLimit = 5 * time.Second

// cutOff: a region that is cut off serves its own jobs undisturbed. The others report it soon, and requests for it fail with the time of
// the last contact. Each run over regions does what it chose for this case.
func cutOff(f *federation, t *testing.T) {
	runs := f.startPolicyRuns(t)
	cut := f.isolateEU(t, "cut-off", inbound, outbound)
	runs.checkDuringOutage(cut)
	f.eu.heal()
	f.waitConnected()
	runs.checkAfterOutage()
}

// cutOneWay: the same if packets get lost in one direction only.
func cutOneWay(f *federation, t *testing.T) {
	for _, w := range []direction{inbound, outbound} {
		f.isolateEU(t, "cut-"+string(w), w)
		f.eu.heal()
		f.waitConnected()
	}
}

// isolateEU cuts region eu off while it runs a job, and checks both sides. It returns when it did so.
func (f *federation) isolateEU(t *testing.T, run string, directions ...direction) (cut time.Time) {
	t.Helper()
	f.eu.Submit(run+"-before", noopJob(200))
	f.eu.cut(directions...)
	cut = time.Now()
	f.checkUnreachable(t, f.eu, cut)
	f.checkRequestFails(t, f.eu.Servers[0], f.us)
	f.checkRequestFails(t, f.eu.Clients[0], f.ap)
	f.eu.Submit(run+"-during", noopJob(20))
	f.eu.WaitSuccess(run + "-before")
	f.eu.WaitSuccess(run + "-during")
	if f.eu.network.Dropped() == 0 {
		t.Error("got no dropped packets, want some")
	}
	for _, p := range f.eu.Partitions(run + "-before") {
		if p.Losses != 0 || p.Failures != 0 {
			t.Errorf("got %+v, want no failures or losses", p)
		}
	}
	return cut
}

// frozenServer: a region whose only server is frozen is reported like one that is cut off.
func frozenServer(f *federation, t *testing.T) {
	f.ap.Servers[0].Machine.Freeze()
	f.checkUnreachable(t, f.ap, time.Now())
	f.ap.Servers[0].Machine.Thaw()
	f.waitConnected()
}

// distantRegion: a region with a high latency stays reachable.
func distantRegion(f *federation, t *testing.T) {
	const slowTrip = 800 * time.Millisecond
	f.ap.setRoundTrip(slowTrip)
	c := connect(f.us.Leader(), f.ap.name, f.rootToken)
	for start := time.Now(); time.Since(start) < 2*detectionLimit; time.Sleep(harness.PollInterval) {
		if _, err := harness.Probe(c.Leader); err != nil {
			t.Fatalf("with a round trip of %s: %v", (slowTrip+roundTrip)/2, err)
		}
	}
	if trip := reachableRegions(f.us.Leader())[f.ap.name]; trip < slowTrip/2 {
		t.Errorf("round trip to %s: got %s, want more than %s", f.ap.name, trip, slowTrip/2)
	}
}

// leaderKilled: when the leader of a region is killed, other regions soon use the next one. A run over regions continues under it, and
// nothing runs again because of the change.
func leaderKilled(f *federation, t *testing.T) {
	l := f.newLedger(t, "leader-killed", f.us, partitionsPerRegion(), sheaf.UnreachableMove)
	l.waitMidway()
	c, job := connect(f.eu.Servers[0], f.us.name, f.rootToken), f.eu.Parse(noopJob(1))
	f.us.Leader().Kill()
	killed := time.Now()
	l.release()
	harness.WaitFor(t, "region us accepts a run through eu", func() bool {
		_, err := harness.Probe(func(ctx context.Context) (api.SubmitReply, error) {
			return c.Submit(ctx, api.SubmitRequest{ID: "after-the-leader", Job: job})
		})
		return err == nil
	})
	t.Logf("region us accepted a run through eu %s after its leader was killed", time.Since(killed).Round(time.Millisecond))
	f.us.WaitSuccess("after-the-leader")
	l.checkExactlyOnce(f.eu)
}

// checkUnreachable checks that every other region reports one as lost within noticed of a time, and that requests in both
// directions then fail as specified.
func (f *federation) checkUnreachable(t *testing.T, lost *region, since time.Time) {
	t.Helper()
	for _, r := range f.regions() {
		if r == lost {
			continue
		}
		for _, s := range r.Servers {
			if !harness.Eventually(detectionLimit-time.Since(since), func() bool {
				_, reached := reachableRegions(s)[lost.name]
				return !reached
			}) {
				t.Errorf("%s still reports region %s as reachable after %s", s.Name, lost.name, time.Since(since))
			}
		}
		for _, via := range []*harness.Agent{r.Leader(), r.Clients[0]} {
			f.checkRequestFails(t, via, lost)
		}
		if _, err := f.command(r.Clients[0], "job", "list", "-region", "*"); err == nil || !strings.Contains(err.Error(), lost.name) {
			t.Errorf("a list over all regions from %s does not name %s: %v", r.name, lost.name, err)
		}
	}
}

// checkRequestFails checks that a request for a lost region fails in time and reports the last contact.
func (f *federation) checkRequestFails(t *testing.T, via *harness.Agent, lost *region) {
	t.Helper()
	start := time.Now()
	ctx, stop := context.WithTimeout(context.Background(), harness.Timeout)
	defer stop()
	_, _, err := connect(via, lost.name, f.rootToken).Runs(ctx, api.Read{})
	elapsed := time.Since(start)
	if sheaf.ClassOf(err) != sheaf.Unavailable || !strings.Contains(err.Error(), "last heard of") || elapsed > detectionLimit {
		t.Errorf("%s answers a request for region %s after %s: %v", via.Name, lost.name, elapsed, err)
	}
	_, _, err = connect(via, "mars", f.rootToken).Runs(ctx, api.Read{})
	var e *sheaf.Error
	if !errors.As(err, &e) || e.Class != sheaf.NotFound || !strings.Contains(e.Hint, "ap, eu, us") {
		t.Errorf("%s answers a request for an unknown region: %v", via.Name, err)
	}
}
