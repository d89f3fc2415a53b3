package nodehealth

import (
	"fmt"
	"math"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

const (
	// minFailures is the weight of failures below which no node is an outlier. minDeviations is how many standard deviations above the
	// expected number the failures must be.
	minFailures   = 2.0
	minDeviations = 3.0
	// baselineFactor is how many times the baseline's failure rate a node must reach to be an outlier. minFailureRate is the lowest rate
	// that can.
	baselineFactor = 3.0
	minFailureRate = 0.05
	// prior is how many baseline results are added to a node's own when it is tested. forecastPrior is the same for the
	// forecast of its failure rate once it is an outlier.
	prior, forecastPrior = 4.0, 1.0
	// hysteresis scales these limits for a node that is already an outlier, so that a node near them does not flap.
	hysteresis = 0.5
	// cooldownThreshold is the failure rate from which a node gets a cooldown after each failure.
	cooldownThreshold = 0.5
	// Cooldown is how long such a node gets no work.
	Cooldown = 10 * time.Second
)

// Record describes a node that is an outlier.
type Record struct {
	Ended, Failed float64 // weights of the executions that ended there, and of the failures that the node caused
	FailureRate   float64 // expected failure rate, above 0 and at most 1
	BaselineRate  float64 // the same on most nodes
	Last          sheaf.FailureKind
	// Until is when the node may get more work to prove itself. Until then it gets none that others can take. It
	// may be in the past.
	Until  time.Time
	Reason string // the same in words
}

// baseline describes the results of the better half of the nodes.
type baseline struct {
	rate     float64 // failure rate
	expected float64 // the same, but not small if little is known
}

// record returns a node's record, and reports whether it is an outlier.
func (n *nodeStats) record(base baseline) (Record, bool) {
	typical, scale := base.expected, 1.0
	if n.avoided {
		scale = hysteresis
	}
	expected := typical * n.ended
	rate := func(prior float64) float64 { return (n.failed + prior*typical) / (n.ended + prior) }
	r := Record{Ended: n.ended, Failed: n.failed, FailureRate: rate(forecastPrior), BaselineRate: base.rate, Last: n.lastKind}
	if n.failed <= scale*(expected+minDeviations*math.Sqrt(expected)+minFailures) ||
		rate(prior) < scale*max(minFailureRate, baselineFactor*typical) {
		return Record{}, false
	}
	if n.failed <= expected {
		return Record{}, false // it does as well as the others now, whatever happened before
	}
	if r.FailureRate >= cooldownThreshold {
		r.Until = n.lastFailure.Add(Cooldown)
	}
	r.Reason = r.describe()
	return r, true
}

var failureDescriptions = map[sheaf.FailureKind]string{
	sheaf.FailLosses:  "it was lost, or came back without its executions",
	sheaf.FailPrepare: "a task could not be prepared there",
	sheaf.FailStage:   "inputs could not be staged there",
	sheaf.FailOutput:  "outputs could not be stored there",
	sheaf.FailDriver:  "the driver could not start a task, or crashed",
}

func (r *Record) describe() string {
	last := failureDescriptions[r.Last]
	if last == "" {
		last = "a task that failed there (" + r.Last.String() + ") succeeded elsewhere"
	}
	return fmt.Sprintf(
		"of about %.0f recent executions there, %.0f failed through its fault, against %.0f %% on most nodes; the last time, %s",
		max(r.Ended, 1), max(r.Failed, 1), 100*r.BaselineRate, last)
}
