package main

import (
	"slices"
	"time"
)

// remoteRounds is how often work on remote data is measured. Most of its time is waiting, which varies little.
const remoteRounds = 3

// median returns the middle one of some durations.
func median(all []time.Duration) time.Duration { return slices.Sorted(slices.Values(all))[len(all)/2] }

// measureMedian measures something n times, at the current scale.
func (b *bench) measureMedian(n int, once func() (time.Duration, error)) (_ time.Duration, err error) {
	all := make([]time.Duration, b.scaled(n))
	for i := range all {
		if all[i], err = once(); err != nil {
			return 0, err
		}
	}
	return median(all), nil
}
