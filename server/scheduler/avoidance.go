package scheduler

import "time"

const (
	// unreliableRate is the share of failures from which a node gets no work that has only one chance.
	unreliableRate = 0.5
	// healthyRate is the share of the run's own executions that may fail on a node while the run still counts as doing
	// well there.
	healthyRate = 0.1
	// avoidPenalty is how much fuller than it is an avoided node counts, in units of its slots. So other nodes are filled
	// first.
	avoidPenalty = 1.0
)

// failureRate returns the share of executions expected to fail through the node's fault, or 0 if it does not stand out. The
// run's own results there count more than those of other runs.
func (c *candidate) failureRate() float64 {
	if ended := c.Succeeded + c.Failed; ended >= minSamples && float64(c.Failed) <= healthyRate*float64(ended) {
		return 0
	}
	return min(max(c.Avoid, 0), 1)
}

func (c *candidate) unreliable() bool { return c.failureRate() >= unreliableRate }

// honorCooldown reports whether to leave resting nodes alone, because another node can take the work, even if only later.
func honorCooldown(candidates []candidate) bool {
	for i := range candidates {
		if c := &candidates[i]; c.Rests <= 0 || !c.unreliable() {
			return true
		}
	}
	return false
}

// penalizeFailing lowers the preference of avoided candidates, so that others are filled first, and says why.
func penalizeFailing(candidates []candidate) []Reason {
	var list reasonSet
	for i := range candidates {
		c := &candidates[i]
		if c.failureRate() > 0 {
			c.preference -= avoidPenalty
			list.add(Failing, "other nodes are preferred: "+c.AvoidWhy, c.ID)
		}
	}
	return list.reasons()
}

// Sooner returns the shorter of two waits, where 0 means forever.
func Sooner(a, b time.Duration) time.Duration {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}
