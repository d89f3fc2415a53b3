package tracker

import "time"

// windowSeconds is the length of a window.
const windowSeconds = 10

// window counts events per second, for the last windowSeconds and the current second.
type window struct {
	counts [windowSeconds + 1]int
	last   int64 // the current second, Unix
	first  int64 // the second of the first event
}

func (w *window) advance(now time.Time) {
	sec := now.Unix()
	if w.first == 0 {
		w.first, w.last = sec, sec
	}
	for ; w.last < sec; w.last++ {
		if sec-w.last > int64(len(w.counts)) {
			clear(w.counts[:])
			w.last = sec - 1
		}
		w.counts[(w.last+1)%int64(len(w.counts))] = 0
	}
}

func (w *window) add(now time.Time, n int) {
	w.advance(now)
	w.counts[w.last%int64(len(w.counts))] += n
}

// count returns the number of events in the last seconds and the current one so far, or since the first event if that is later, and
// the length of that period.
func (w *window) count(now time.Time, seconds int64) (n int, period time.Duration) {
	if w.first == 0 {
		return 0, 0
	}
	w.advance(now)
	seconds = min(seconds, w.last-w.first)
	for i := range seconds + 1 {
		n += w.counts[(w.last-i)%int64(len(w.counts))]
	}
	return n, time.Duration(seconds)*time.Second + time.Duration(now.Nanosecond())
}

// perSecond returns the rate of the events that count counts.
func (w *window) perSecond(now time.Time, seconds int64) float64 {
	n, period := w.count(now, seconds)
	return float64(n) / max(period.Seconds(), 0.25)
}
