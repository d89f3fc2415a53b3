package httpio

import "time"

// host is a host that has asked for fewer requests. Its methods take the current time and require the lock of Throttle.
type host struct {
	until   time.Time     // send no request before
	why     string        // status of the last refusal
	since   time.Time     // start of the current series of refusals
	last    time.Time     // time of the last refusal
	unsaid  int           // refusals in a row without a pause in the response
	slots   int           // limit of concurrent requests
	under   int           // requests in flight
	changed chan struct{} // closed to wake waiting requests
}

// enter takes a slot if one is free.
func (x *host) enter(now time.Time) bool {
	if now.Before(x.until) || x.under >= x.slots {
		return false
	}
	x.under++
	return true
}

// answered records a response that is not a refusal. It reports whether the host keeps up, so that it can be
// forgotten.
func (x *host) answered() bool {
	x.slots++
	x.unsaid, x.since = 0, time.Time{}
	return x.slots > full
}

// refuse records a refusal of a request that was sent at began. pause is the pause that the host asked for, or 0. It
// reports whether waiting makes sense.
func (x *host) refuse(now, began time.Time, pause time.Duration, why string) bool {
	if x.since.IsZero() || now.Sub(x.until) > forgetAfter {
		x.since, x.unsaid = now, 0
	}
	if pause == 0 {
		if x.unsaid == 0 || !began.Before(x.last) { // else it belongs to a crowd that was refused together
			x.unsaid++
		}
		pause = min(firstPause<<min(x.unsaid-1, maxUnsaid), lastPause)
	} else {
		x.unsaid = 0
	}
	x.last, x.why, x.slots = now, why, 1
	if x.unsaid > maxUnsaid || now.Add(pause).Sub(x.since) > maxPause {
		return false
	}
	if until := now.Add(pause); until.After(x.until) {
		x.until = until
	}
	return true
}

// wake wakes all waiting requests.
func (x *host) wake() {
	close(x.changed)
	x.changed = make(chan struct{})
}
