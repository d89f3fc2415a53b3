package cluster

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/harness"
)

// submitRate is how many submissions are made per second, if the machine keeps up.
func submitRate() int { return harness.Scale(80, 300) }

// minKills and minRuns are the minimum for a meaningful scenario.
const minKills, minRuns = 3, 500

// minShare is how much of its undisturbed rate the cluster must keep under the kills, and calmTime how long that rate is measured.
const (
	minShare = 2.0 / 3
	calmTime = 30 * time.Second
)

// TestSubmissions: one of the servers is killed every three to eight seconds while hundreds of runs per second are
// submitted. Every acknowledged run exists exactly once, and succeeds.
func TestSubmissions(t *testing.T) {
	parallel(t)
	c := startCluster(t, harness.ClusterConfig{Servers: 3, Clients: harness.Scale(3, 8), ServerSettings: "retention {\n runs = 1000000\n }",
		ClientSettings: "slots = 64"})
	length := harness.Scale(20*time.Second, 5*time.Minute)
	acked, count, stop := c.startSubmitters("storm", 64, submitRate())
	if harness.Long {
		time.Sleep(calmTime) // it waits for no event: this is the period over which the rate without kills is measured
	}
	start, calmRuns := time.Now(), count()
	kills := 0
	// On a busy machine, the scenario continues until it has enough kills and runs.
	for time.Since(start) < length || (kills < minKills || count() < minRuns) && time.Since(start) < harness.Timeout {
		time.Sleep(3*time.Second + time.Duration(rand.Int64N(int64(5*time.Second))))
		victim := c.Servers[rand.IntN(len(c.Servers))]
		victim.Crash()
		kills++
		victim.Start()
	}
	stop()
	rate, calmRate := float64(len(acked)-calmRuns)/time.Since(start).Seconds(), float64(calmRuns)/calmTime.Seconds()
	t.Logf("%d runs acknowledged, %.0f a second, under %d kills of a server", len(acked), rate, kills)
	if kills < minKills || len(acked) < minRuns {
		t.Errorf("got %d kills and %d acknowledged runs, want at least %d and %d", kills, len(acked), minKills, minRuns)
	}
	if harness.Long && rate < minShare*calmRate {
		t.Errorf("got %.0f acknowledged runs per second, want at least %.2f of the %.0f without kills", rate, minShare, calmRate)
	}
	c.Recover()
	c.checkAcknowledged(acked)
	c.compareStates()
}
