// Package retryafter parses the HTTP header Retry-After.
package retryafter

import (
	"math"
	"net/http"
	"strconv"
	"time"
)

// Parse returns the delay that a response requests, as seconds or as a date. It reports false if there is none.
func Parse(header http.Header, now time.Time) (time.Duration, bool) {
	value := header.Get("Retry-After")
	if seconds, err := strconv.ParseFloat(value, 64); err == nil && seconds >= 0 { // some services send fractions
		return time.Duration(min(seconds, math.MaxUint32) * float64(time.Second)), true
	}
	deadline, err := http.ParseTime(value)
	if err != nil {
		return 0, false
	}
	if date, err := http.ParseTime(header.Get("Date")); err == nil {
		now = date // by the host's clock, which may be wrong
	}
	return max(deadline.Sub(now), 0), true
}
