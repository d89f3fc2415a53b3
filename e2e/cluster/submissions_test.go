package cluster

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// submitRate is how many submissions are made per second, if the machine keeps up.
func submitRate() int { return harness.Scale(80, 300) }

// submitters is how many submissions are in flight at most.
const submitters = 64

// minKills and minRuns are the minimum for a meaningful scenario.
const minKills, minRuns = 3, 500

// minShare is how much of its undisturbed rate the cluster must keep under the kills, and calmTime how long that rate is measured.
const (
	minShare = 2.0 / 3
	calmTime = 30 * time.Second
)

func startSubmissionCluster(t *testing.T) *cluster {
	t.Helper()
	return startCluster(t, harness.ClusterConfig{Servers: 3, Clients: harness.Scale(3, 8),
		ServerSettings: "retention {\n runs = 1000000\n }", ClientSettings: "slots = 64"})
}

// measureCalmRate returns how many runs are acknowledged per second without kills. It uses a cluster of its own: each of its runs
// would make every later restart of a server slower.
func measureCalmRate(t *testing.T) float64 {
	_, count, stop := startSubmissionCluster(t).startSubmitters("calm", submitters, submitRate())
	defer stop()
	time.Sleep(calmTime) // it waits for no event: this is the period that is measured
	rate := float64(count()) / calmTime.Seconds()
	t.Logf("%.0f runs a second", rate)
	return rate
}

// TestSubmissions: one of the servers is killed every three to eight seconds while hundreds of runs per second are
// submitted. Every acknowledged run exists exactly once, and succeeds.
func TestSubmissions(t *testing.T) {
	parallel(t)
	calmRate := 0.0
	if harness.Long && !t.Run("without kills", func(t *testing.T) { calmRate = measureCalmRate(t) }) {
		return
	}
	c := startSubmissionCluster(t)
	length := harness.Scale(20*time.Second, 5*time.Minute)
	start := time.Now()
	acked, count, stop := c.startSubmitters("storm", submitters, submitRate())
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
	rate := float64(len(acked)) / time.Since(start).Seconds()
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
