package straggler

import (
	"math"
	"time"
)

// Backlog describes the remaining work of a run, for its ETA.
type Backlog struct {
	Backups   bool // slow partitions get a backup
	Waiting   int  // partitions that have not started, on nodes or not placed yet
	Durations *Sketch
	Running   []Running // longest first, at most MaxRunning
	Slots     int       // executions of the run that run concurrently if every slot has work; 0 if unknown
	// Ends is how many partitions ended within the last Window.
	Ends   int
	Window time.Duration
}

const (
	// baseError is the relative error of a rate that was measured well: nodes come and go, and similar partitions are
	// not equal.
	baseError = 0.05
	// deviations is how many standard deviations of the estimate for waiting partitions the range extends to either
	// side.
	deviations = 1.5
	// minEnds is how many partitions must end in a window for their rate to be a better estimate than the slots and the mean
	// duration.
	minEnds = 32
	// lowQuantile and highQuantile are the probabilities that the last partition has ended when the tail's part of the range
	// begins, and when it ends.
	lowQuantile, highQuantile = 0.1, 0.93
)

// ETA returns a range in which the run will end, with a probability of about nine in ten. ok is false if there is
// nothing to estimate from.
func ETA(b Backlog) (low, high time.Duration, ok bool) {
	if b.Waiting > 0 && len(b.Running) == 0 && b.Ends == 0 { // its own durations do not say when it gets a slot
		return 0, 0, false
	}
	d := b.Durations
	mean := d.mean()
	rate, relative := b.rate(mean)
	if rate <= 0 && (b.Waiting > 0 || d.n == 0) {
		return 0, 0, false
	}
	var lowMs, highMs float64 // ms
	if b.Waiting > 0 {
		middle := float64(b.Waiting) / rate
		margin := baseError + deviations*math.Hypot(relative, d.variation()/math.Sqrt(float64(b.Waiting)))
		lowMs, highMs = middle*max(1-margin, 0), middle*(1+margin)
	}
	concurrent := max(b.Slots, len(b.Running))
	if b.Waiting > 0 {
		concurrent = min(max(concurrent, 1), b.Waiting+len(b.Running))
	} else {
		concurrent = len(b.Running)
	}
	if concurrent > 0 && d.n > 0 {
		l, h := b.tail(concurrent)
		lowMs, highMs = lowMs+l, highMs+h
	}
	for i := range b.Running {
		x := &b.Running[i]
		if d.n == 0 {
			break
		}
		age := float64(x.Age.Milliseconds())
		lowMs = max(lowMs, d.residual(age, lowQuantile))
		if longest := d.residual(age, highQuantile); !b.Backups || x.HasBackup {
			highMs = max(highMs, longest)
		}
	}
	if highMs <= 0 {
		return 0, 0, d.n > 0
	}
	return milliseconds(lowMs), milliseconds(highMs), true
}

// rate returns the partitions that end per millisecond, and the relative error of that rate.
func (b *Backlog) rate(mean float64) (perMs, relative float64) {
	if b.Ends >= minEnds || b.Ends > 0 && (b.Slots == 0 || mean == 0) {
		return float64(b.Ends) / max(float64(b.Window.Milliseconds()), 1), 1 / math.Sqrt(float64(b.Ends))
	}
	if b.Slots > 0 && mean > 0 {
		return float64(b.Slots) / mean, b.Durations.variation() / math.Sqrt(float64(b.Durations.n))
	}
	return 0, 0
}

// tail returns how long the last of that many simultaneous executions will still take once no more wait. With
// backups, a partition is slow only if both attempts are.
func (b *Backlog) tail(concurrent int) (low, high float64) {
	d := b.Durations
	bound := func(p float64) float64 {
		longer := 1 - math.Pow(p, 1/float64(concurrent))
		if !b.Backups {
			return d.quantile(1 - longer)
		}
		typical := d.quantile(0.5)
		return min(d.quantile(1-longer), max(medianFactor*typical, float64(minAge.Milliseconds()))+d.quantile(1-math.Sqrt(longer)))
	}
	return bound(lowQuantile), bound(highQuantile)
}

func milliseconds(ms float64) time.Duration {
	if ms > float64(math.MaxInt64/2/time.Millisecond) {
		return math.MaxInt64 / 2
	}
	return time.Duration(ms * float64(time.Millisecond))
}
