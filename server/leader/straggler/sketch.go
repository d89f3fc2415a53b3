package straggler

import "math/bits"

const (
	// perOctave is the number of buckets for each doubling of a duration. An estimate is off by 9 % at most.
	perOctave = 4
	// buckets is the number of buckets in all. They reach to 2^40 ms, 34 years.
	buckets = 40 * perOctave
	// classes is the number of size classes of shards: one for unknown sizes, and one for each factor of four from 4
	// KiB to 16 TiB.
	classes = 18
	// smallest is the size in bytes up to which all shards are in one class.
	smallest = 4 << 10
	// enough is how many partitions of a class must have ended before its own durations are used.
	enough = 8
)

// Sketch records how long the successful partitions of one run took: counts by duration on a logarithmic scale, for
// each size class of shards. Its size is limited to some 700 bytes for each class that was seen. The zero value is
// empty.
type Sketch struct {
	byClass [classes]*shape
	n       int
	sumMs   float64
}

// shape holds the durations of one class.
type shape struct {
	n      int
	sumMs  float64
	counts [buckets]uint32
}

// Class returns the size class of a shard with that many bytes; 0 if the size is unknown.
func Class(bytes int64) uint8 {
	if bytes <= 0 {
		return 0
	}
	return uint8(1 + min((bits.Len64(uint64(bytes-1)/smallest)+1)/2, classes-2))
}

// Add records the duration of a partition of a class.
func (s *Sketch) Add(class uint8, ms uint32) {
	index := min(class, classes-1)
	c := s.byClass[index]
	if c == nil {
		c = &shape{}
		s.byClass[index] = c
	}
	c.n++
	c.sumMs += float64(ms)
	c.counts[bucket(ms)]++
	s.n++
	s.sumMs += float64(ms)
}

// Clone returns a copy.
func (s *Sketch) Clone() Sketch {
	c := *s
	for i, x := range s.byClass {
		if x != nil {
			is := *x
			c.byClass[i] = &is
		}
	}
	return c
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

// of returns the estimate for a class. It uses the durations of that class if enough of its partitions ended, or else
// of the nearest class with enough, or else of any class. If those shards are smaller, it assumes that the duration
// grows with the size.
func (s *Sketch) of(class uint8) estimate {
	index := int(min(class, classes-1))
	for _, need := range []int{enough, 1} {
		for away := range classes {
			for _, i := range []int{index - away, index + away} {
				if i < 0 || i >= classes || s.byClass[i] == nil || s.byClass[i].n < need {
					continue
				}
				scale := 1.0
				if 0 < i && i < index {
					scale = float64(uint64(1) << (2 * away))
				}
				return estimate{s.byClass[i], scale}
			}
		}
	}
	return estimate{}
}

// estimate says how long partitions of a class take: a shape, times a factor.
type estimate struct {
	*shape
	scale float64
}

// quantile returns the duration in ms below which a share q of all durations lies.
func (e estimate) quantile(q float64) float64 {
	if e.shape == nil || e.n == 0 {
		return 0
	}
	return e.above(0, 0, q)
}

// above returns the duration below which a share q of the durations longer than ms lies. beyond is the number of
// these, or 0 to count them.
func (e estimate) above(ms float64, beyond int, q float64) float64 {
	if beyond == 0 {
		beyond = e.longer(ms)
	}
	left := q * float64(beyond)
	for i, n := range e.counts {
		index := midpoints[i] * e.scale
		if index < ms || n == 0 {
			continue
		}
		if left -= float64(n); left <= 0 {
			return index
		}
	}
	return ms
}

// longer returns how many durations exceed ms.
func (e estimate) longer(ms float64) int {
	n := 0
	for i, c := range e.counts {
		if midpoints[i]*e.scale > ms {
			n += int(c)
		}
	}
	return n
}

const (
	// minLongerSamples is how many recorded durations must exceed the age of an execution for them to predict its end.
	minLongerSamples = 5
	// paretoShape is the shape of the Pareto distribution that predicts the end of older executions: the longer one
	// has been running, the longer it will still take.
	paretoShape = 1.5
)

// remaining returns the median of the time that an execution which has run for ms will still take.
func (e estimate) remaining(ms float64) float64 {
	if e.shape == nil || e.n == 0 {
		return 0
	}
	return e.residual(ms, 0.5)
}
