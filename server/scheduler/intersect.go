package scheduler

import (
	"iter"

	"github.com/sheaf-run/agent/sheaf"
)

// Intersect yields the ranges that are in both a and b, in order.
func Intersect(a, b sheaf.Ranges) iter.Seq[sheaf.Range] {
	return func(yield func(sheaf.Range) bool) {
		for a, b := a, b; len(a) > 0 && len(b) > 0; {
			x := sheaf.Range{First: max(a[0].First, b[0].First), Last: min(a[0].Last, b[0].Last)}
			if x.First <= x.Last && !yield(x) {
				return
			}
			if a[0].Last < b[0].Last {
				a = a[1:]
			} else {
				b = b[1:]
			}
		}
	}
}
