package regions

import (
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// TestRegions uses one federation for all scenarios. Each begins with everything running and connected.
func TestRegions(t *testing.T) {
	f := startFederation(t)
	for _, s := range []struct {
		name string
		run  func(*federation, *testing.T)
		long bool // only in the long form
	}{
		{"round trips", roundTrips, false},
		{"requests from everywhere", requestsFromEverywhere, false},
		{"the page of another region", pageOfAnotherRegion, false},
		{"permissions at every endpoint", endpointPermissions, false},
		{"a run over regions", runOverRegions, true},
		{"a schedule over regions", standingOverRegions, false},
		{"files of several regions", filesOverRegions, false},
		{"samples in several regions", samplesOverRegions, false},
		{"groups in several regions", groupsOverRegions, false},
		{"large outputs in another region", largeOutputsElsewhere, false},
		{"workers in another region", workersElsewhere, false},
		{"warnings of another region", warningsFromElsewhere, false},
		{"a pipeline of another region", pipelineElsewhere, false},
		{"a killed pipeline of another region", killedPipelineElsewhere, false},
		{"resuming in another region", resumeElsewhere, false},
		{"reuse after changes and faults", reuseHistories, false},
		{"a huge file in another region", hugeFileElsewhere, false},
		{"a count with reuse abroad", countAbroad, false},
		{"a reduce of unchanged outputs", reduceAgain, false},
		{"nightly totals", nightlyTotals, false},
		{"traffic", countTraffic, true},
		{"rates of one and two regions", compareRates, true},
		{"a region cut off", cutOff, false},
		{"a region cut off one way", cutOneWay, true},
		{"the authoritative region cut off", authoritativeRegionCutOff, false},
		{"a killed leader", leaderKilled, false},
		{"a run whose home is down", homeDown, true},
		{"a frozen server", frozenServer, true},
		{"a distant region", distantRegion, true},
		{"a snapshot restored from afar", remoteRestore, false},
	} {
		if s.long && !harness.Long {
			continue
		}
		f.t.Subtest(s.name, func(t *testing.T) {
			s.run(f, t)
			f.recover()
		})
	}
}

// roundTrips: the regions are as far apart as intended, and report it. Where the machine is busy, some trips take longer.
func roundTrips(f *federation, t *testing.T) {
	for _, r := range f.regions() {
		s := r.Leader()
		for _, other := range f.regions() {
			if other == r {
				continue
			}
			harness.WaitFor(t, "a round trip from "+r.name+" to "+other.name+" takes little more than the delay", func() bool {
				trip, reached := reachableRegions(s)[other.name]
				// the delays are whole milliseconds by another clock
				if minimum := roundTrip - 5*time.Millisecond; reached && trip < minimum {
					t.Fatalf("round trip from %s to %s: got %s, want at least %s", r.name, other.name, trip, minimum)
				}
				return reached && trip < 2*roundTrip
			})
		}
	}
}
