package straggler

import (
	"math"
	"math/bits"
)

const (
	// perOctave is the number of buckets for each doubling of a duration. An estimate is off by 9 % at most.
	perOctave = 4
	// buckets is the total number of buckets. They reach to 2^40 ms, 34 years.
	buckets = 40 * perOctave
	// minLongerSamples is how many recorded durations must exceed the age of an execution for them to predict its end.
	minLongerSamples = 5
	// paretoShape is the shape of the Pareto distribution that predicts the end of older executions: the longer one has been running, the
	// longer it will still take.
	paretoShape = 1.5
)

// Sketch is a histogram of the durations of a run's successful partitions, on a logarithmic scale. The zero value is empty.
type Sketch struct {
	n      int
	sumMs  float64
	counts [buckets]uint32
}

// Add records the duration of a partition.
func (s *Sketch) Add(ms uint32) {
	s.n++
	s.sumMs += float64(ms)
	s.counts[bucket(ms)]++
}

// Len returns how many durations were added.
func (s *Sketch) Len() int { return s.n }

// SumMs returns the sum of all durations.
func (s *Sketch) SumMs() float64 { return s.sumMs }

// bucket returns the bucket of a duration, in quarters of an octave from 1 ms.
func bucket(ms uint32) int {
	if ms < 4 {
		return [...]int{0, 0, perOctave, perOctave + 2}[ms]
	}
	n := bits.Len32(ms) - 1
	return perOctave*n + int(ms>>(n-2))&3
}

// midpoints holds the duration in the middle of each bucket, in ms.
var midpoints = func() (all [buckets]float64) {
	for i := range all {
		low := float64(uint64(1) << (i / perOctave))
		all[i] = low * (1 + (float64(i%perOctave)+0.5)/perOctave)
	}
	return all
}()

// mean returns the mean duration in ms.
func (s *Sketch) mean() float64 { return s.sumMs / float64(max(s.n, 1)) }

// variation returns the standard deviation of the durations, relative to their mean.
func (s *Sketch) variation() float64 {
	mean, squares := s.mean(), 0.0
	if mean == 0 {
		return 0
	}
	for i, n := range s.counts {
		d := midpoints[i] - mean
		squares += d * d * float64(n)
	}
	return math.Sqrt(squares/float64(s.n)) / mean
}

// quantile returns the q-quantile of all durations, in ms.
func (s *Sketch) quantile(q float64) float64 { return s.quantileAbove(0, s.n, q) }

// quantileAbove returns the q-quantile of the count durations that exceed ms.
func (s *Sketch) quantileAbove(ms float64, count int, q float64) float64 {
	left := q * float64(count)
	for i, n := range s.counts {
		if midpoints[i] < ms || n == 0 {
			continue
		}
		left -= float64(n)
		if left <= 0 {
			return midpoints[i]
		}
	}
	return ms
}

// residual returns the time within which a fraction q of the executions that have run for ms will end.
func (s *Sketch) residual(ms, q float64) float64 {
	longer := 0
	for i, n := range s.counts {
		if midpoints[i] > ms {
			longer += int(n)
		}
	}
	if longer >= minLongerSamples {
		return max(s.quantileAbove(ms, longer, q)-ms, 0)
	}
	return ms * (math.Pow(1-q, -1/paretoShape) - 1)
}
