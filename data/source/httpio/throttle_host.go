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
func (state *hostState) tryAcquire(now time.Time) bool {
	if now.Before(state.until) || state.inFlight >= state.slots {
		return false
	}
	state.inFlight++
	return true
}

// recordSuccess records a response that is not a rejection. It reports whether the host keeps up, so that it can be
// forgotten.
func (state *hostState) recordSuccess() bool {
	state.slots++
	state.backoffs, state.firstRejection = 0, time.Time{}
	return state.slots > slowStartEnd
}

// recordRejection records a rejection of a request that was sent at sentAt. pause is the host's Retry-After, or 0. It
// reports whether to retry.
func (state *hostState) recordRejection(now, sentAt time.Time, pause time.Duration, reason string) bool {
	if state.firstRejection.IsZero() || now.Sub(state.until) > idleHostTTL {
		state.firstRejection, state.backoffs = now, 0
	}
	if pause == 0 {
		if state.backoffs == 0 || !sentAt.Before(state.lastRejection) { // concurrent requests that are rejected together count once
			state.backoffs++
		}
		pause = wait.Backoff(baseBackoff, maxBackoff, state.backoffs-1)
	} else {
		state.backoffs = 0
	}
	state.lastRejection, state.reason, state.slots = now, reason, 1
	if state.backoffs > maxBackoffs || now.Add(pause).Sub(state.firstRejection) > maxPause {
		return false
	}
	if until := now.Add(pause); until.After(state.until) {
		state.until = until
	}
	return true
}

// wake wakes all waiting requests.
func (state *hostState) wake() {
	close(state.changed)
	state.changed = make(chan struct{})
}
