package quota

import (
	"slices"
	"sync"
	"time"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// firstReservation is how long a run waits behind smaller executions before the limit is reserved for it.
	firstReservation = 10 * time.Second
	// reservationDivisor makes a reservation last a quarter of the wait before it.
	reservationDivisor = 4
)

// Turn is the run of a namespace that waits for a reservation. [Divide] gives nothing to a run whose execution does not fit beside the
// smaller ones of earlier runs, and these replace each other for as long as they have work. During a reservation the run comes first
// among its equals, so the others place nothing in its way.
//
// Nothing says when their executions end, so a reservation is bounded, and the next one starts when the wait has doubled. Eventually one
// outlasts them, and until then the limit is fully usable for most of the time.
type Turn struct {
	run   sheaf.RunID
	since time.Time
}

// Divide is like the function [Divide], with reservations. The runs are sorted by descending weight. It also returns the time after which
// the result changes by itself, or 0.
func (t *Turn) Divide(limit state.Amounts, runs []Demand, now time.Time) (allowed []int, next time.Duration) {
	runs = slices.Clone(runs)
	for i := range runs {
		runs[i].Executions = sync.OnceValue(runs[i].Executions)
	}
	allowed = Divide(limit, runs)
	i := t.choose(limit, runs, allowed)
	if i < 0 {
		*t = Turn{}
		return allowed, 0
	}
	if t.run != runs[i].Run {
		*t = Turn{runs[i].Run, now}
	}
	reserved, next := reservation(now.Sub(t.since))
	if !reserved {
		return allowed, next
	}
	first := slices.IndexFunc(runs, func(r Demand) bool { return r.Weight == runs[i].Weight })
	allowed = Divide(limit, slices.Concat(runs[:first], runs[i:i+1], runs[first:i], runs[i+1:]))
	return slices.Concat(allowed[:first], allowed[first+1:i+1], allowed[first:first+1], allowed[i+1:]), next
}

// reservation reports whether a reservation is in effect after a wait, and returns the time until that changes.
func reservation(waited time.Duration) (reserved bool, next time.Duration) {
	start := firstReservation
	for waited >= start+start/reservationDivisor {
		start *= 2
	}
	if waited < start {
		return false, start - waited
	}
	return true, start + start/reservationDivisor - waited
}

// choose returns the index of the first run that smaller executions of its weight keep out, or -1. A run keeps its turn among its equals.
func (t *Turn) choose(limit state.Amounts, runs []Demand, allowed []int) int {
	fits, smallest := make([]int, len(runs)), map[int]int{} // how often an execution fits into the limit; the maximum by weight
	for i, r := range runs {
		fits[i], _ = limit.Spare(nil, r.Need)
		if allowed[i] > 0 {
			smallest[r.Weight] = max(smallest[r.Weight], fits[i])
		}
	}
	chosen := -1
	for i, r := range runs {
		candidate := chosen < 0 || r.Run == t.run && r.Weight == runs[chosen].Weight
		if candidate && allowed[i] == 0 && r.Assigned == 0 && fits[i] > 0 && fits[i] < smallest[r.Weight] && r.Executions() > 0 {
			chosen = i
		}
	}
	return chosen
}
