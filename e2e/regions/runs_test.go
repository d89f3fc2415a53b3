package regions

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

// grace is how long a region may be silent in these runs.
const grace = 5 * time.Second

// partitionsPerRegion is how many partitions of a ledger each region gets.
func partitionsPerRegion() int { return harness.Scale(40, 1000) }

// checkComplete checks that the run has succeeded with all partitions, and returns how many executions that took.
func (l *ledger) checkComplete(via *region) (executions int) {
	l.t.Helper()
	if s := l.waitEnd(); s.Status != sheaf.RunSucceeded || s.Partitions.Succeeded != l.size {
		l.t.Fatalf("%s: got %+v, want all partitions succeeded", l.run, s)
	}
	return l.check(via)
}

// checkExactlyOnce checks that the run has succeeded and executed no partition twice.
func (l *ledger) checkExactlyOnce(via *region) {
	l.t.Helper()
	if n := l.checkComplete(via); n != l.size {
		l.t.Errorf("%d partitions of %s: got %d executions, want one each; duplicates: %s",
			l.size, l.run, n, strings.Join(l.duplicates(), ", "))
	}
}

// runOverRegions: a run over all regions executes each partition once, and has one result, which all regions can read.
func runOverRegions(f *federation, t *testing.T) {
	l := f.newLedger(t, "undisturbed", f.us, partitionsPerRegion(), sheaf.UnreachableWait)
	l.release()
	l.checkExactlyOnce(f.ap)
}

// outageDuration is how long the home of a run is away.
func outageDuration() time.Duration { return harness.Scale(grace, 2*time.Minute) }

// homeDown: all servers of a run's home are killed. The other regions were never silent for the next leader, so it
// moves nothing, however long the home was down.
func homeDown(f *federation, t *testing.T) {
	l := f.newLedger(t, "home-down", f.us, partitionsPerRegion(), sheaf.UnreachableMove)
	l.waitMidway()
	for _, s := range f.us.Servers {
		s.Kill()
	}
	l.release()
	time.Sleep(outageDuration())
	for _, s := range f.us.Servers {
		s.Spawn()
	}
	l.checkExactlyOnce(f.eu)
}

// policyRuns are runs of region us that choose differently what happens when a region is silent for longer than their
// grace.
type policyRuns struct {
	f                          *federation
	t                          *testing.T
	fails, skips, moves, waits *ledger
}

// startPolicyRuns begins the runs, and waits until all are under way in all regions.
func (f *federation) startPolicyRuns(t *testing.T) policyRuns {
	t.Helper()
	start := func(policy string) *ledger {
		return f.newLedger(t, "silent-"+policy, f.us, partitionsPerRegion(), policy)
	}
	c := policyRuns{f, t, start(sheaf.UnreachableFail), start(sheaf.UnreachableSkip), start(sheaf.UnreachableMove),
		start(sheaf.UnreachableWait)}
	for _, l := range c.all() {
		l.waitMidway()
	}
	return c
}

func (c policyRuns) all() []*ledger { return []*ledger{c.fails, c.skips, c.moves, c.waits} }

// checkDuringOutage checks what happens while region eu is cut off. It finishes its share meanwhile.
func (c policyRuns) checkDuringOutage(cut time.Time) {
	c.t.Helper()
	for _, l := range c.all() {
		l.release()
	}
	s, silent := c.fails.waitEnd(), cut
	for _, region := range s.Regions {
		if region.GivenUp && region.SilentSince != nil { // its last contact precedes the cut
			silent = *region.SilentSince
		}
	}
	if s.Status != sheaf.RunFailed || time.Since(silent) < grace {
		c.t.Errorf("fail, after %s: got %+v, want a failure after the grace period", time.Since(cut), s)
	}
	if s := c.skips.waitEnd(); s.Status != sheaf.RunSucceeded || s.Partitions.Failed < gatedPerRegion ||
		s.Partitions.Succeeded+s.Partitions.Failed != c.skips.size {
		c.t.Errorf("skip: got %+v, want a success with failed partitions", s)
	}
	if n := c.moves.checkComplete(c.f.ap); n < c.moves.size+gatedPerRegion {
		c.t.Errorf("move, %d partitions: got %d executions, want at least %d more", c.moves.size, n, gatedPerRegion)
	}
	if s, err := c.f.us.Summary(c.waits.run); err != nil || s.Status.Terminal() {
		c.t.Errorf("wait: got %+v (%v) during the outage, want it still running", s, err)
	}
}

// checkAfterOutage checks the runs once the region has reported what it did. That changes no result, and completes the run
// that waits.
func (c policyRuns) checkAfterOutage() {
	c.t.Helper()
	var checks sync.WaitGroup
	checks.Go(func() { c.waits.checkExactlyOnce(c.f.ap) })
	checks.Go(func() { c.skips.check(c.f.eu) })
	checks.Go(func() { c.moves.check(c.f.eu) })
	checks.Wait()
}
