package scheduler

import (
	"cmp"
	"math"
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxLookahead limits the queue of one run on one node. Queued executions must be retracted or waited for before another node can have
	// them.
	maxLookahead = 32_768
	// lookaheadSeconds is how many seconds of work, at its measured rate, a node gets ahead of its running
	// executions, so that it never waits for the leader.
	lookaheadSeconds = 1.0
	// minSamples is how many executions must have ended on a node before its failures count against it.
	minSamples = 4
)

// budget returns how many executions of the run a node may hold, including queued ones. A node on which most executions of the run fail
// gets only a few, so that a broken node does not use up the retries of all partitions by failing fast. A node that is an outlier by the
// failures of other runs gets as many as are expected to succeed, at least one, and no lookahead.
func budget(c *candidate) int {
	if ended := c.Succeeded + c.Failed; ended >= minSamples && c.Failed*2 > ended {
		return max(1, c.slots/(1+c.Failed/minSamples))
	}
	if rate := c.failureRate(); rate > 0 {
		return max(1, int(float64(c.slots)*(1-rate)))
	}
	ahead := int(math.Ceil(min(c.Rate*lookaheadSeconds, maxLookahead)))
	if c.Slots == 0 && !c.Region { // it may widen faster than it can report that
		ahead = max(ahead, 2*c.fit-c.slots)
	}
	return c.slots + max(c.slots, ahead)
}

// fill decides how many of n executions each candidate gets. It uses water-filling to equalize the occupancy of the nodes, which includes
// their other work: first their slots, then their lookahead.
func fill(candidates []candidate, n int) {
	total := 0
	for i := range candidates {
		total += candidates[i].spare()
	}
	if n >= total {
		for i := range candidates {
			candidates[i].quota = candidates[i].spare()
		}
		return
	}
	// Find the highest level that needs no more than n.
	low, high := math.Inf(1), math.Inf(-1)
	for i := range candidates {
		c := &candidates[i]
		low = min(low, occupancy(c))
		high = max(high, occupancy(c)+float64(c.spare())/float64(c.slots))
	}
	for range 48 {
		level := (low + high) / 2
		if totalAtLevel(candidates, level) <= n {
			low = level
		} else {
			high = level
		}
	}
	left := n
	for i := range candidates {
		c := &candidates[i]
		c.quota = countAtLevel(c, low)
		left -= c.quota
	}
	// The remainder from rounding goes to the emptiest nodes, one each.
	order := make([]int, len(candidates))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(a, b int) int {
		x, y := &candidates[a], &candidates[b]
		return cmp.Or(
			cmp.Compare(x.failureRate(), y.failureRate()),
			cmp.Compare(x.Failed, y.Failed),
			cmp.Compare(occupancy(x)+float64(x.quota)/float64(x.slots), occupancy(y)+float64(y.quota)/float64(y.slots)))
	})
	for left > 0 {
		before := left
		for _, i := range order {
			if left > 0 && candidates[i].spare() > 0 {
				candidates[i].quota++
				left--
			}
		}
		if left == before {
			return
		}
	}
}

// fillEvenly is fill for a run whose parallelism is per node. Nodes with free slots get equal numbers of its executions, however much
// other work they have.
func fillEvenly(candidates []candidate, n int) {
	hasSlot := func(c *candidate) bool {
		const rounding = 1e-9
		return c.spare() > 0 && c.Assigned+c.planned < c.slots && c.Load+float64(c.planned+1)/float64(c.slots) <= 1+rounding
	}
	var open []*candidate
	for i := range candidates {
		open = append(open, &candidates[i])
	}
	slices.SortStableFunc(open, func(a, b *candidate) int { return cmp.Compare(occupancy(a), occupancy(b)) })
	count := func(c *candidate) int { return c.Assigned + c.planned }
	for n > 0 {
		open = slices.DeleteFunc(open, func(c *candidate) bool { return !hasSlot(c) })
		if len(open) == 0 {
			break
		}
		level := count(slices.MinFunc(open, func(a, b *candidate) int { return cmp.Compare(count(a), count(b)) }))
		for _, c := range open {
			if n > 0 && count(c) == level {
				c.planned++
				n--
			}
		}
	}
	fill(candidates, n)
	for i := range candidates {
		c := &candidates[i]
		c.quota, c.planned = c.quota+c.planned, 0
	}
}

// occupancy returns how full a node is with the work of all runs, in units of slots. A node that meets all of the
// job's affinities counts as emptier by all its slots. So it is filled before a node that meets none gets anything.
func occupancy(c *candidate) float64 {
	return max(c.Load, c.Busy, float64(c.Assigned)/float64(c.slots)) + float64(c.planned)/float64(c.slots) - c.preference
}

// countAtLevel returns how many executions bring a node to a level.
func countAtLevel(c *candidate, level float64) int {
	return min(max(int((level-occupancy(c))*float64(c.slots)), 0), max(0, c.budget-c.Assigned-c.planned))
}

func totalAtLevel(candidates []candidate, level float64) int {
	n := 0
	for i := range candidates {
		n += countAtLevel(&candidates[i], level)
	}
	return n
}

// assignRanges distributes ready among the candidates, up to the quota of each. Retries go first, to a different node than the one that
// failed them. If all other nodes are full they wait, since running work ends and frees capacity. The rest is cut in order, so that each
// node gets few, long ranges. It returns the partitions that no node gets.
func assignRanges(candidates []candidate, ready sheaf.Ranges, retries []Retry, otherNode bool) (rest sheaf.Ranges) {
	var assigned, delayed sheaf.Ranges // retries that a node gets, and retries that wait
	if otherNode && len(candidates) > 1 {
		next := 0
		for _, x := range retries {
			for first := x.Range.First; first <= x.Range.Last; {
				c := nextOther(candidates, &next, x.Node)
				if c == nil {
					delayed = delayed.AddRange(first, x.Range.Last)
					break
				}
				n := c.assign(first, x.Range.Last)
				assigned = assigned.AddRange(first, first+n-1)
				first += n
			}
		}
	}
	i := 0
	assign := func(x sheaf.Range) {
		for x.First <= x.Last {
			for i < len(candidates) && candidates[i].placed >= candidates[i].quota {
				i++
			}
			if i == len(candidates) {
				rest = append(rest, x)
				return
			}
			x.First += candidates[i].assign(x.First, x.Last)
		}
	}
	subtract(ready, assigned, func(x sheaf.Range) { subtract(sheaf.Ranges{x}, delayed, assign) })
	for i := range candidates {
		candidates[i].ranges = coalesce(candidates[i].ranges)
	}
	return coalesce(append(rest, delayed...))
}

// coalesce sorts disjoint ranges and joins adjacent ones.
func coalesce(r sheaf.Ranges) sheaf.Ranges {
	if len(r) < 2 {
		return r
	}
	slices.SortFunc(r, func(a, b sheaf.Range) int { return cmp.Compare(a.First, b.First) })
	out := make(sheaf.Ranges, 0, len(r))
	for _, x := range r {
		out = out.AddRange(x.First, x.Last)
	}
	return out
}

// nextOther returns the next candidate in round-robin order, except node, that is below its quota, or else one with spare capacity.
func nextOther(candidates []candidate, next *int, node sheaf.NodeID) *candidate {
	var fallback *candidate
	for range candidates {
		c := &candidates[*next%len(candidates)]
		*next++
		if c.ID == node {
			continue
		}
		if c.placed < c.quota {
			return c
		}
		if fallback == nil && c.spare() > 0 {
			fallback = c
		}
	}
	if fallback != nil {
		fallback.quota++
	}
	return fallback
}

// subtract calls yield for each range of a that is not in b. Both are ascending.
func subtract(a, b sheaf.Ranges, yield func(sheaf.Range)) {
	for _, x := range a {
		for len(b) > 0 && b[0].Last < x.First {
			b = b[1:]
		}
		for _, y := range b {
			if y.First > x.Last {
				break
			}
			if y.First > x.First {
				yield(sheaf.Range{First: x.First, Last: y.First - 1})
			}
			x.First = y.Last + 1
		}
		if x.First <= x.Last {
			yield(x)
		}
	}
}
