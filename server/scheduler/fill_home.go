package scheduler

import (
	"math"
	"slices"
)

// FreeSlots returns how many of so many slots no run has taken.
func (n *Node) FreeSlots(slots int) int {
	const rounding = 1e-6
	taken := max(max(n.Load, n.Busy)*float64(slots), float64(n.Assigned))
	return max(0, int(math.Floor(float64(slots)-taken+rounding)))
}

// fillHomeFirst is fill for a run over several regions. The free slots of this region come first, because work that stays here moves no
// data. That does not apply to a node if the job's affinities prefer a region to it.
func fillHomeFirst(candidates []candidate, n int) {
	regionPreference := math.Inf(-1)
	for i := range candidates {
		if c := &candidates[i]; c.Region {
			regionPreference = max(regionPreference, c.preference)
		}
	}
	home := slices.Clone(candidates)
	for i := range home {
		c := &home[i]
		c.budget = min(c.budget, c.Assigned+c.FreeSlots(c.slots))
		if c.Region || c.preference < regionPreference || c.unreliable() {
			c.budget = c.Assigned
		}
	}
	fill(home, n)
	for i := range home {
		candidates[i].planned = home[i].quota
		n -= home[i].quota
	}
	fill(candidates, n)
	for i := range candidates {
		c := &candidates[i]
		c.quota, c.planned = c.quota+c.planned, 0
	}
}
