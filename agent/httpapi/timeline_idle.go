package httpapi

import (
	"cmp"
	"iter"
	"slices"

	"github.com/sheaf-run/agent/api"
)

const (
	// minIdleMs is the shortest gap between attempts that counts as idle. Shorter ones are the overhead of starting tasks.
	minIdleMs = 2000
	// maxIdleGaps is how many gaps a timeline has: the longest.
	maxIdleGaps = 1000
	// idleCells is the resolution of the search for gaps, which finds all that are longer than a cell.
	idleCells = 1 << 14
)

// idleGap is a period in which no attempt ran, in Unix milliseconds.
type idleGap struct {
	start, end int64
	total      int64 // the length of this gap and all earlier ones
}

// idleGaps are in ascending order.
type idleGaps []idleGap

// findIdleGaps returns the gaps between attempts that ran from start to end. It neither keeps nor sorts the attempts, which may be
// millions.
func findIdleGaps(attempts iter.Seq[timedAttempt], start, end int64) (gaps idleGaps) {
	cellMs := max((end-start)/idleCells+1, minIdleMs)
	cells := make([]struct{ start, end int64 }, (end-start)/cellMs+1) // the span of the attempts that start in each
	for x := range attempts {
		c := &cells[(x.StartMs-start)/cellMs]
		c.start, c.end = min(cmp.Or(c.start, x.StartMs), x.StartMs), max(c.end, x.StartMs+x.DurationMs)
	}
	busyUntil := start
	for _, c := range cells {
		if c.start-busyUntil >= minIdleMs {
			gaps = append(gaps, idleGap{start: busyUntil, end: c.start})
		}
		busyUntil = max(busyUntil, c.end)
	}
	slices.SortFunc(gaps, func(a, b idleGap) int { return cmp.Compare(b.end-b.start, a.end-a.start) })
	gaps = gaps[:min(len(gaps), maxIdleGaps)]
	slices.SortFunc(gaps, func(a, b idleGap) int { return cmp.Compare(a.start, b.start) })
	total := int64(0)
	for i, g := range gaps {
		total += g.end - g.start
		gaps[i].total = total
	}
	return gaps
}

// fold returns a time without the gaps that have ended by then.
func (gaps idleGaps) fold(ms int64) int64 {
	n, _ := slices.BinarySearchFunc(gaps, ms+1, func(g idleGap, ms int64) int { return cmp.Compare(g.end, ms) })
	if n == 0 {
		return ms
	}
	return ms - gaps[n-1].total
}

// describe returns the gaps of a folded timeline.
func (gaps idleGaps) describe(start int64) (list []api.TimelineGap) {
	for _, g := range gaps {
		list = append(list, api.TimelineGap{AtMs: g.end - g.total - start, DurationMs: g.end - g.start})
	}
	return list
}
