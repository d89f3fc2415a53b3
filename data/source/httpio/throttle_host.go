package httpio

import (
	"time"

	"github.com/sheaf-run/agent/internal/wait"
)

// hostState is the state of a throttled host. Its methods take the current time and require the lock of Throttle.
type hostState struct {
	until          time.Time     // send no request before
	reason         string        // status of the last rejection
	firstRejection time.Time     // start of the current series of rejections
	lastRejection  time.Time     // time of the last rejection
	backoffs       int           // rejections in a row without a pause in the response
	slots          int           // limit of concurrent requests
	inFlight       int           // requests in flight
	changed        chan struct{} // closed to wake waiting requests
}

// tryAcquire takes a slot if one is free.
func (x *hostState) tryAcquire(now time.Time) bool {
	if now.Before(x.until) || x.inFlight >= x.slots {
		return false
	}
	x.inFlight++
	return true
}

// recordSuccess records a response that is not a rejection. It reports whether the host keeps up, so that it can be
// forgotten.
func (x *hostState) recordSuccess() bool {
	x.slots++
	x.backoffs, x.firstRejection = 0, time.Time{}
	return x.slots > slowStartEnd
}

// recordRejection records a rejection of a request that was sent at sentAt. pause is the host's Retry-After, or 0. It
// reports whether to retry.
func (x *hostState) recordRejection(now, sentAt time.Time, pause time.Duration, reason string) bool {
	if x.firstRejection.IsZero() || now.Sub(x.until) > idleHostTTL {
		x.firstRejection, x.backoffs = now, 0
	}
	if pause == 0 {
		if x.backoffs == 0 || !sentAt.Before(x.lastRejection) { // concurrent requests that are rejected together count once
			x.backoffs++
		}
		pause = wait.Backoff(baseBackoff, maxBackoff, x.backoffs-1)
	} else {
		x.backoffs = 0
	}
	x.lastRejection, x.reason, x.slots = now, reason, 1
	if x.backoffs > maxBackoffs || now.Add(pause).Sub(x.firstRejection) > maxPause {
		return false
	}
	if until := now.Add(pause); until.After(x.until) {
		x.until = until
	}
	return true
}

// wake wakes all waiting requests.
func (x *hostState) wake() {
	close(x.changed)
	x.changed = make(chan struct{})
}
