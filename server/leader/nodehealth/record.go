package nodehealth

import (
	"fmt"
	"math"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

const (
	// least is the weight of failures below which no node stands out. sure is how many standard deviations above the
	// usual number the failures must be.
	least = 2.0
	sure  = 3.0
	// timesUsual is how many times the usual share of failures a node must reach to stand out. leastShare is the
	// smallest share that does.
	timesUsual = 3.0
	leastShare = 0.05
	// prior is how many usual results are added to a node's own when it is judged. priorShare is the same for the
	// forecast of its share of failures once it stands out.
	prior, priorShare = 4.0, 1.0
	// forgiven scales these limits for a node that already stands out, so that a node near them does not go to and
	// fro.
	forgiven = 0.5
	// Hopeless is the share of failures from which a node gets nothing for a while after each failure.
	Hopeless = 0.5
	// Rest is how long that while is.
	Rest = 10 * time.Second
)

// Record describes how a node stands out.
type Record struct {
	Ended, Failed float64 // weights of the executions that ended there, and of the failures that the node caused
	Share         float64 // expected share of failures, above 0 and at most 1
	Usual         float64 // the same on most nodes
	Last          sheaf.FailureKind
	// Until is when the node may get more work to show how it does. Until then it gets none that others can take. It
	// may be in the past.
	Until time.Time
	Why   string // the same in words
}

// ordinary describes the results of the better half of the nodes.
type ordinary struct {
	share    float64 // share of failures
	expected float64 // the same, but not small if little is known
}

// record returns a node's record, and reports whether it stands out.
func (a *account) record(most ordinary) (Record, bool) {
	usual, ease := most.expected, 1.0
	if a.avoided {
		ease = forgiven
	}
	expected := usual * a.ended
	share := func(prior float64) float64 { return (a.failed + prior*usual) / (a.ended + prior) }
	r := Record{Ended: a.ended, Failed: a.failed, Share: share(priorShare), Usual: most.share, Last: a.last}
	if a.failed <= ease*(expected+sure*math.Sqrt(expected)+least) || share(prior) < ease*max(leastShare, timesUsual*usual) {
		return Record{}, false
	}
	if a.failed <= expected {
		return Record{}, false // it does as well as the others now, whatever happened before
	}
	if r.Share >= Hopeless {
		r.Until = a.lastAt.Add(Rest)
	}
	r.Why = r.text()
	return r, true
}

var lasts = map[sheaf.FailureKind]string{
	sheaf.FailLosses:  "it was lost, or came back without its executions",
	sheaf.FailPrepare: "a task could not be prepared there",
	sheaf.FailStage:   "inputs could not be staged there",
	sheaf.FailOutput:  "outputs could not be stored there",
	sheaf.FailDriver:  "the driver could not start a task, or crashed",
}

func (r *Record) text() string {
	last := lasts[r.Last]
	if last == "" {
		last = "a task that failed there (" + r.Last.String() + ") succeeded elsewhere"
	}
	return fmt.Sprintf(
		"of about %.0f recent executions there, %.0f failed through its fault, against %.0f %% on most nodes; the last time, %s",
		max(r.Ended, 1), max(r.Failed, 1), 100*r.Usual, last)
}
