package straggler

import (
	"math"
	"time"
)

// Ahead describes the remaining work of a run, for its ETA.
type Ahead struct {
	Backups   bool // slow partitions get a second attempt
	Waiting   int  // partitions that have not started, on nodes or not placed yet
	Durations *Sketch
	Running   []Running // longest first, at most MaxLooked
	Slots     int       // executions of the run that run at once if every slot has work; 0 if unknown
	// Ends is how many partitions ended within the last Within.
	Ends   int
	Within time.Duration
}

const (
	// baseError is the relative error of a rate that was measured well: nodes come and go, and similar partitions are
	// not equal.
	baseError = 0.05
	// deviations is how many standard deviations of the estimate for waiting partitions the range extends to either
	// side.
	deviations = 1.5
	// minEnds is how many partitions must end in a window for their rate to tell more than the slots and the mean
	// duration.
	minEnds = 32
	// lowQuantile and late are the probabilities that the last partition has ended when the tail's part of the range
	// begins, and when it ends.
	lowQuantile, highQuantile = 0.1, 0.93
)

// ETA returns a range in which the run will end, with a probability of about nine in ten. ok is false if there is
// nothing to estimate from.
func ETA(a Ahead) (low, high time.Duration, ok bool) {
	d := a.Durations
	mean := d.mean()
	rate, relative := a.rate(mean)
	if rate <= 0 && (a.Waiting > 0 || d.n == 0) {
		return 0, 0, false
	}
	var from, to float64 // ms
	if a.Waiting > 0 {
		middle := float64(a.Waiting) / rate
		margin := baseError + deviations*math.Hypot(relative, d.variation()/math.Sqrt(float64(a.Waiting)))
		from, to = middle*max(1-margin, 0), middle*(1+margin)
	}
	runs := max(a.Slots, len(a.Running))
	if a.Waiting > 0 {
		runs = min(max(runs, 1), a.Waiting+len(a.Running))
	} else {
		runs = len(a.Running)
	}
	if runs > 0 && d.n > 0 {
		l, h := a.tail(runs)
		from, to = from+l, to+h
	}
	for i := range a.Running {
		x := &a.Running[i]
		e := d.of(x.Class)
		if e.shape == nil {
			continue
		}
		age := float64(x.Age.Milliseconds())
		from = max(from, e.residual(age, lowQuantile))
		if longest := e.residual(age, highQuantile); !a.Backups || x.Doubled {
			to = max(to, longest)
		}
	}
	if to <= 0 {
		return 0, 0, d.n > 0
	}
	return milliseconds(from), milliseconds(to), true
}

// rate returns the partitions that end per millisecond, and the relative error of that rate.
func (a *Ahead) rate(mean float64) (perMs, relative float64) {
	if a.Ends >= minEnds || a.Ends > 0 && (a.Slots == 0 || mean == 0) {
		return float64(a.Ends) / max(float64(a.Within.Milliseconds()), 1), 1 / math.Sqrt(float64(a.Ends))
	}
	if a.Slots > 0 && mean > 0 {
		return float64(a.Slots) / mean, a.Durations.variation() / math.Sqrt(float64(a.Durations.n))
	}
	return 0, 0
}

// tail returns how long the last of that many simultaneous executions will still take once no more wait. With
// backups, a partition is slow only if both attempts are.
func (a *Ahead) tail(runs int) (low, high float64) {
	index := func(p float64) float64 {
		longer := 1 - math.Pow(p, 1/float64(runs))
		e := a.Durations.whole()
		if !a.Backups {
			return e.quantile(1 - longer)
		}
		typical := e.quantile(0.5)
		return min(e.quantile(1-longer), max(medianFactor*typical, float64(minAge.Milliseconds()))+e.quantile(1-math.Sqrt(longer)))
	}
	return index(lowQuantile), index(highQuantile)
}

// whole returns the durations of all classes together.
func (s *Sketch) whole() estimate {
	sum := &shape{n: s.n, sumMs: s.sumMs}
	for _, c := range s.byClass {
		if c != nil {
			for i, n := range c.counts {
				sum.counts[i] += n
			}
		}
	}
	return estimate{sum, 1}
}

// variation returns the standard deviation of durations, relative to their mean.
func (s *Sketch) variation() float64 {
	if s.n == 0 {
		return 0
	}
	mean, square := s.mean(), 0.0
	if mean == 0 {
		return 0
	}
	for i, n := range s.whole().counts {
		d := midpoints[i] - mean
		square += d * d * float64(n)
	}
	return math.Sqrt(square/float64(s.n)) / mean
}

// residual returns the time within which a share q of the executions that have run for ms will end.
func (e estimate) residual(ms, q float64) float64 {
	if beyond := e.longer(ms); beyond >= minLongerSamples {
		return max(e.above(ms, beyond, q)-ms, 0)
	}
	return ms * (math.Pow(1-q, -1/paretoShape) - 1)
}

func milliseconds(ms float64) time.Duration {
	if ms > float64(math.MaxInt64/2/time.Millisecond) {
		return math.MaxInt64 / 2
	}
	return time.Duration(ms * float64(time.Millisecond))
}
