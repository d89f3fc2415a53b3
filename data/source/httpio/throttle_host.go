package httpio

import (
	"time"

	"github.com/sheaf-run/agent/internal/wait"
)

// hostState is a host that has asked for fewer requests. Its methods take the current time and require the lock of Throttle.
type hostState struct {
	until          time.Time     // send no request before
	reason         string        // status of the last refusal
	firstRejection time.Time     // start of the current series of refusals
	lastRejection  time.Time     // time of the last refusal
	backoffs       int           // refusals in a row without a pause in the response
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

// recordSuccess records a response that is not a refusal. It reports whether the host keeps up, so that it can be
// forgotten.
func (x *hostState) recordSuccess() bool {
	x.slots++
	x.backoffs, x.firstRejection = 0, time.Time{}
	return x.slots > slowStartEnd
}

// recordRejection records a refusal of a request that was sent at began. pause is the pause that the host asked for, or 0. It
// reports whether waiting makes sense.
func (x *hostState) recordRejection(now, sentAt time.Time, pause time.Duration, reason string) bool {
	if x.firstRejection.IsZero() || now.Sub(x.until) > idleHostTTL {
		x.firstRejection, x.backoffs = now, 0
	}
	if pause == 0 {
		if x.backoffs == 0 || !sentAt.Before(x.lastRejection) { // else it belongs to a crowd that was refused together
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
