package regions

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/harness"
	"github.com/sheaf-run/agent/sheaf"
)

// noticed is how soon other regions report that one cannot be reached, and how long a request for it takes at most.
const noticed = 5 * time.Second

// cutOff: a region that is cut off serves its own jobs undisturbed. The others report it soon, and requests for it
// fail with the time when it was last heard of. Each run over regions does what it chose for this case.
func cutOff(f *federation, t *testing.T) {
	runs := f.choices(t)
	cut := f.isolated(t, "cut-off", inward, outward)
	runs.whileSilent(cut)
	f.eu.heal()
	f.connected()
	runs.afterwards()
}

// cutOneWay: the same if packets get lost in one direction only.
func cutOneWay(f *federation, t *testing.T) {
	for _, w := range []way{inward, outward} {
		f.isolated(t, "cut-"+string(w), w)
		f.eu.heal()
		f.connected()
	}
}

// isolated cuts region eu off while it runs a job, and checks both sides. It returns when it did so.
func (f *federation) isolated(t *testing.T, run string, ways ...way) (cut time.Time) {
	t.Helper()
	f.eu.Submit(run+"-before", noop(200))
	f.eu.cut(ways...)
	cut = time.Now()
	f.unreachable(t, f.eu, cut)
	f.refused(t, f.eu.Servers[0], f.us)
	f.refused(t, f.eu.Clients[0], f.ap)
	f.eu.Submit(run+"-during", noop(20))
	f.eu.WaitSuccess(run + "-before")
	f.eu.WaitSuccess(run + "-during")
	if f.eu.network.Dropped() == 0 {
		t.Error("no packet was dropped: the fault did not happen")
	}
	for _, p := range f.eu.Partitions(run + "-before") {
		if p.Losses != 0 || p.Failures != 0 {
			t.Errorf("the cut cost a partition: %+v", p)
		}
	}
	return cut
}

// frozen: a region whose only server stands still is reported like one that is cut off.
func frozen(f *federation, t *testing.T) {
	f.ap.Servers[0].Machine.Freeze()
	f.unreachable(t, f.ap, time.Now())
	f.ap.Servers[0].Machine.Thaw()
	f.connected()
}

// slow: a region that is far away stays reachable.
func slow(f *federation, t *testing.T) {
	const far = 800 * time.Millisecond
	f.ap.slow(far)
	c := connect(f.us.Leader(), f.ap.name, f.root)
	for began := time.Now(); time.Since(began) < 2*noticed; time.Sleep(harness.PollInterval) {
		if _, err := harness.Probe(c.Leader); err != nil {
			t.Fatalf("with a round trip of %s: %v", (far+roundTrip)/2, err)
		}
	}
	if trip := reaches(f.us.Leader())[f.ap.name]; trip < far/2 {
		t.Errorf("a round trip to %s takes %s, want more than %s", f.ap.name, trip, far/2)
	}
}

// leaderKilled: when the leader of a region is killed, other regions soon use the next one. A run over regions goes on
// under it, and nothing runs again because of the change.
func leaderKilled(f *federation, t *testing.T) {
	l := f.newLedger(t, "leader-killed", f.us, share(), sheaf.UnreachableMove)
	l.midway()
	c, job := connect(f.eu.Servers[0], f.us.name, f.root), f.eu.Parse(noop(1))
	f.us.Leader().Kill()
	killed := time.Now()
	l.release()
	harness.WaitFor(t, "region us takes a run through eu", func() bool {
		_, err := harness.Probe(func(ctx context.Context) (api.SubmitReply, error) {
			return c.Submit(ctx, api.SubmitRequest{ID: "after-the-leader", Job: job})
		})
		return err == nil
	})
	t.Logf("region us took a run through eu %s after its leader was killed", time.Since(killed).Round(time.Millisecond))
	f.us.WaitSuccess("after-the-leader")
	l.once(f.eu)
}

// unreachable checks that every other region reports one as lost within noticed of a time, and that requests in both
// directions then fail as specified.
func (f *federation) unreachable(t *testing.T, lost *region, since time.Time) {
	t.Helper()
	for _, r := range f.regions() {
		if r == lost {
			continue
		}
		for _, s := range r.Servers {
			if !harness.Eventually(noticed-time.Since(since), func() bool { _, reached := reaches(s)[lost.name]; return !reached }) {
				t.Errorf("%s still reports region %s as reachable after %s", s.Name, lost.name, time.Since(since))
			}
		}
		for _, by := range []*harness.Agent{r.Leader(), r.Clients[0]} {
			f.refused(t, by, lost)
		}
		if _, err := f.command(r.Clients[0], "job", "list", "-region", "*"); err == nil || !strings.Contains(err.Error(), lost.name) {
			t.Errorf("a list over all regions from %s does not name %s: %v", r.name, lost.name, err)
		}
	}
}

// refused checks that a request for a lost region fails in time and says when the region was last heard of.
func (f *federation) refused(t *testing.T, by *harness.Agent, lost *region) {
	t.Helper()
	began := time.Now()
	ctx, stop := context.WithTimeout(context.Background(), harness.Timeout)
	defer stop()
	_, _, err := connect(by, lost.name, f.root).Runs(ctx, api.Read{})
	took := time.Since(began)
	if sheaf.ClassOf(err) != sheaf.Unavailable || !strings.Contains(err.Error(), "last heard of") || took > noticed {
		t.Errorf("%s answers a request for region %s after %s: %v", by.Name, lost.name, took, err)
	}
	_, _, err = connect(by, "mars", f.root).Runs(ctx, api.Read{})
	var e *sheaf.Error
	if !errors.As(err, &e) || e.Class != sheaf.NotFound || !strings.Contains(e.Hint, "ap, eu, us") {
		t.Errorf("%s answers a request for an unknown region: %v", by.Name, err)
	}
}
