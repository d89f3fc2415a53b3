package httpio

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/sheaf-run/agent/internal/network/retryafter"
	"github.com/sheaf-run/agent/internal/wait"
)

const (
	// maxPause is the longest pause to wait for. It also limits how long a host may reject every request before its
	// rejection becomes an error.
	maxPause = 24 * time.Hour
	// baseBackoff is the delay after a rejection without Retry-After; it doubles up to maxBackoff.
	baseBackoff = time.Second
	maxBackoff  = time.Minute
	// maxBackoffs limits consecutive rejections without Retry-After. Their delays add up to five minutes.
	maxBackoffs = 10
	// slowStartEnd is the number of concurrent requests that ends the slow start: sources have at most 32 connections to a
	// host.
	slowStartEnd = 32
	// idleHostTTL is how long after its pause an unused host is forgotten.
	idleHostTTL = time.Hour
)

// Throttle delays the requests to hosts that limit their rate. The zero value is ready to use, also concurrently.
//
// A host signals its limit with 429 (Too Many Requests), or with 503 or 504 and Retry-After. Every request to that host then
// waits for the pause. After it one request goes first, and each response allows one more concurrent request (slow start), so a
// host that is still busy sees no thundering herd. For other hosts the only cost is a map lookup.
//
// All sources of a node share one Throttle. A source with its own retries calls [Throttle.Acquire] before each request and
// [Permit.Release] with the response; a library that retries by itself gets a [Throttle.Transport].
type Throttle struct {
	mu    sync.Mutex
	hosts map[string]*hostState // by name and port
	slow  map[*Pause]bool       // see [Throttle.ReportSlow]
}

// Pause is a host that gets no requests before Until.
type Pause struct {
	Host   string
	Until  time.Time
	Reason string // status of the rejection
}

// Permit is the permission to send one request.
type Permit struct {
	throttle *Throttle
	name     string
	host     *hostState // nil if the host is not throttled
	sentAt   time.Time
}

// Acquire waits until a request to the host is allowed. The caller must release the permit.
func (h *Throttle) Acquire(ctx context.Context, name string) (*Permit, error) {
	for {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		now := time.Now()
		h.mu.Lock()
		state := h.hosts[name]
		if state == nil || state.tryAcquire(now) {
			h.mu.Unlock()
			return &Permit{throttle: h, name: name, host: state, sentAt: now}, nil
		}
		delay, changed := state.until.Sub(now), state.changed
		h.mu.Unlock()
		var expired <-chan time.Time
		if delay > 0 {
			expired = time.After(delay)
		}
		select {
		case <-expired:
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// Release returns the permit with the host's response, or nil if there was none. It reports whether the request should be retried after a
// pause. In that case the caller calls Acquire again, which waits for the pause, and does not count this attempt.
func (t *Permit) Release(resp *http.Response) (retry bool) {
	h, now := t.throttle, time.Now()
	pause, rejected := retryAfter(resp, now)
	h.mu.Lock()
	defer h.mu.Unlock()
	if t.host != nil {
		t.host.inFlight--
		defer t.host.wake()
	}
	if !rejected {
		if t.host != nil && resp != nil && t.host.recordSuccess() {
			delete(h.hosts, t.name)
		}
		return false
	}
	state := h.hosts[t.name]
	if state == nil {
		maps.DeleteFunc(h.hosts, func(_ string, state *hostState) bool {
			return state.inFlight == 0 && now.Sub(state.until) > idleHostTTL
		})
		if h.hosts == nil {
			h.hosts = map[string]*hostState{}
		}
		state = &hostState{firstRejection: now, changed: make(chan struct{})}
		h.hosts[t.name] = state
	}
	return state.recordRejection(now, t.sentAt, pause, resp.Status)
}

// Until returns the end of the host's pause. A zero or past time means that the host accepts requests now.
func (h *Throttle) Until(name string) time.Time {
	h.mu.Lock()
	defer h.mu.Unlock()
	if state := h.hosts[name]; state != nil {
		return state.until
	}
	return time.Time{}
}

// waitForPause waits until the host's pause is over, without taking a permit.
func (h *Throttle) waitForPause(ctx context.Context, name string) error {
	for {
		delay := time.Until(h.Until(name))
		if delay <= 0 {
			return ctx.Err()
		}
		if err := wait.Sleep(ctx, delay); err != nil {
			return err
		}
	}
}

// ReportSlow lists a host among the paused ones until end is called, so that users see what their run waits for. It delays no request.
func (h *Throttle) ReportSlow(wait Pause) (end func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.slow == nil {
		h.slow = map[*Pause]bool{}
	}
	h.slow[&wait] = true
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		delete(h.slow, &wait)
	}
}

// Paused lists the hosts that have a pause or are slow, by name.
func (h *Throttle) Paused() []Pause {
	now := time.Now()
	h.mu.Lock()
	defer h.mu.Unlock()
	var all []Pause
	for name, state := range h.hosts {
		if state.until.After(now) {
			all = append(all, Pause{Host: name, Until: state.until, Reason: state.reason})
		}
	}
	for wait := range h.slow {
		all = append(all, *wait)
	}
	slices.SortStableFunc(all, func(a, b Pause) int { return cmp.Compare(a.Host, b.Host) })
	return slices.CompactFunc(all, func(a, b Pause) bool { return a.Host == b.Host })
}

var pausingStatuses = []int{http.StatusTooManyRequests, http.StatusServiceUnavailable, http.StatusGatewayTimeout}

// retryAfter reports whether a response demands a pause, and its length; 0 means unspecified.
func retryAfter(resp *http.Response, now time.Time) (pause time.Duration, rejected bool) {
	if resp == nil || !slices.Contains(pausingStatuses, resp.StatusCode) {
		return 0, false
	}
	pause, rejected = retryafter.Parse(resp.Header, now)
	return pause, rejected || resp.StatusCode == http.StatusTooManyRequests
}
