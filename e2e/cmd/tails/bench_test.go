package main

import "testing"

// seedCount is the number of simulated runs for each figure.
const seedCount = 40

// BenchmarkTarget measures how close the target's runs come to the ideal schedule, with and without the leader's
// measures against tails: the medians, and the cost.
func BenchmarkTarget(b *testing.B) {
	for range b.N {
		without := simulations(loads[0], noMitigation, seedCount)
		with := simulations(loads[0], backups, seedCount)
		for unit, figure := range map[string]struct {
			list   []outcome
			metric func(*outcome) float64
		}{
			"without":  {without, (*outcome).ratio},
			"with":     {with, (*outcome).ratio},
			"wasted-%": {with, func(o *outcome) float64 { return 100 * o.wastedShare() }},
		} {
			median, worst := medianAndMax(figure.list, figure.metric)
			b.ReportMetric(median, unit)
			b.ReportMetric(worst, unit+"-at-most")
		}
	}
}
