package scheduler

import "time"

const (
	// unreliableRate is the failure rate from which a node gets no backups, and is the last choice for a split, merge or reduce.
	unreliableRate = 0.5
	// healthyRate is the highest failure rate of the run's own executions at which a node still counts as healthy for that run.
	healthyRate = 0.1
	// avoidPenalty is added to the occupancy of an avoided node, in units of its slots, so that other nodes are filled first.
	avoidPenalty = 1.0
)

// failureRate returns the fraction of executions expected to fail because of the node, or 0 if it is not an outlier. The run's own results
// there count more than those of other runs.
func (c *candidate) failureRate() float64 {
	if ended := c.Succeeded + c.Failed; ended >= minSamples && float64(c.Failed) <= healthyRate*float64(ended) {
		return 0
	}
	return min(max(c.FailureRate, 0), 1)
}

func (c *candidate) unreliable() bool { return c.failureRate() >= unreliableRate }

// honorCooldown reports whether to skip nodes that are in a cooldown, because another node can take the work, even if only later.
func honorCooldown(candidates []candidate) bool {
	for i := range candidates {
		if c := &candidates[i]; c.Cooldown <= 0 || !c.unreliable() {
			return true
		}
	}
	return false
}

// penalizeFailing lowers the preference of avoided candidates, so that others are filled first, and returns the reasons.
func penalizeFailing(candidates []candidate) []Reason {
	var list reasonSet
	for i := range candidates {
		c := &candidates[i]
		if c.failureRate() > 0 {
			c.preference -= avoidPenalty
			list.add(Failing, "other nodes are preferred: "+c.AvoidReason, c.ID)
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
