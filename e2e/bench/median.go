package main

import (
	"slices"
	"time"
)

// farRuns is how often work on far data is measured. Most of its time is waiting, which varies little.
const farRuns = 3

// median returns the middle one of some durations.
func median(all []time.Duration) time.Duration { return slices.Sorted(slices.Values(all))[len(all)/2] }

// medianOf measures something n times, at the current scale.
func (b *bench) medianOf(n int, once func() (time.Duration, error)) (_ time.Duration, err error) {
	all := make([]time.Duration, b.scaled(n))
	for i := range all {
		if all[i], err = once(); err != nil {
			return 0, err
		}
	}
	return median(all), nil
}
