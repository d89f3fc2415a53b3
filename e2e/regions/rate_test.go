package regions

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// minRateRatio is the promised rate of a run over two regions, compared with the same clients in one.
const minRateRatio = 0.9

// compareRates compares runs on two clients of one region with runs on one client of each of two regions. It alternates
// between them and compares the medians, so that other work on the machine slows both down.
func compareRates(f *federation, t *testing.T) {
	const rounds = 5
	var one, two []time.Duration
	for i := range rounds {
		one = append(one, f.timeRun(t, fmt.Sprint("one-region-", i), "eu-client-1|eu-client-2", ""))
		two = append(two, f.timeRun(t, fmt.Sprint("two-regions-", i), "eu-client-1|ap-client-1", `
  multiregion {
    region "eu" {
    }
    region "ap" {
    }
  }`))
	}
	slices.Sort(one)
	slices.Sort(two)
	ratio := float64(one[rounds/2]) / float64(two[rounds/2])
	t.Logf("one region %s, two regions %s: %.2f of the rate", one, two, ratio)
	if ratio < minRateRatio {
		t.Errorf("two regions: got %.2f of the rate of one, want %.2f", ratio, minRateRatio)
	}
}

// timeRun runs a job of region eu on some clients, and returns how long it took until all partitions were committed.
func (f *federation) timeRun(t *testing.T, run, clients, regions string) time.Duration {
	t.Helper()
	const size = 3000
	f.eu.Submit(run, fmt.Sprintf(`
job "rate" {
  count   = %d
  backups = false%s
  constraint {
    attribute = "${node.name}"
    operator  = "regexp"
    value     = "^(%s)$"
  }
  task "wait" {
    driver = "mock"
    config {
      duration = "200ms"
    }
    resources {
      cpu    = 25
      memory = 16
    }
  }
}`, size, regions, clients))
	start := time.Now()
	harness.WaitFor(t, run+" has committed all partitions", func() bool {
		s, err := harness.ReadRun(f.eu.Servers[0].API, run)
		return err == nil && s.Partitions.Succeeded == size
	})
	elapsed := time.Since(start)
	f.eu.WaitSuccess(run)
	return elapsed
}
