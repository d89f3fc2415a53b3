package httpio

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"
)

const (
	// maxPause is the longest pause to wait for. It also limits how long a host may refuse every request before its
	// refusal becomes an error.
	maxPause = 24 * time.Hour
	// firstPause is the pause after a refusal without Retry-After; it doubles up to lastPause.
	firstPause = time.Second
	lastPause  = time.Minute
	// maxUnsaid is the most refusals in a row without Retry-After. Their pauses add up to five minutes.
	maxUnsaid = 10
	// full is the number of concurrent requests that ends the slow start: sources have at most 32 connections to a
	// host.
	full = 32
	// forgetAfter is how long after its pause an unused host is forgotten.
	forgetAfter = time.Hour
)

// Throttle delays the requests to hosts that limit their rate. The zero value is ready to use, also concurrently.
//
// A host signals its limit with 429 (Too Many Requests), or with 503 and Retry-After. Every request to that host then waits
// for the pause. After it one request goes first, and each response allows one more concurrent request (slow start), so a
// host that is still busy sees no thundering herd. For other hosts the only cost is a map lookup.
//
// All sources of a node share one Throttle. A source with its own retries calls [Throttle.Acquire] before each request and
// [Permit.Release] with the response; a library that retries by itself gets a [Throttle.Transport].
type Throttle struct {
	mu    sync.Mutex
	hosts map[string]*host // by name and port
}

// Pause is a host that gets no requests before Until.
type Pause struct {
	Host  string
	Until time.Time
	Why   string // status of the refusal
}

// Permit is the permission to send one request.
type Permit struct {
	hosts *Throttle
	name  string
	host  *host // nil if the host has not asked for a pause
	began time.Time
}

// Acquire waits until a request to the host is allowed. The caller ends the turn with Release.
func (h *Throttle) Acquire(ctx context.Context, name string) (*Permit, error) {
	for {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		now := time.Now()
		h.mu.Lock()
		x := h.hosts[name]
		if x == nil || x.enter(now) {
			h.mu.Unlock()
			return &Permit{hosts: h, name: name, host: x, began: now}, nil
		}
		wait, changed := x.until.Sub(now), x.changed
		h.mu.Unlock()
		var over <-chan time.Time
		if wait > 0 {
			over = time.After(wait)
		}
		select {
		case <-over:
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// Release ends the turn with the host's response, or nil if there was none. It reports whether the host asked for a
// pause. In that case the caller calls Acquire again, which waits for the pause, and does not count this try.
func (t *Permit) Release(resp *http.Response) (again bool) {
	h, now := t.hosts, time.Now()
	pause, refused := asked(resp, now)
	h.mu.Lock()
	defer h.mu.Unlock()
	if t.host != nil {
		t.host.under--
		defer t.host.wake()
	}
	if !refused {
		if t.host != nil && resp != nil && t.host.answered() {
			delete(h.hosts, t.name)
		}
		return false
	}
	x := h.hosts[t.name]
	if x == nil {
		maps.DeleteFunc(h.hosts, func(_ string, x *host) bool { return x.under == 0 && now.Sub(x.until) > forgetAfter })
		if h.hosts == nil {
			h.hosts = map[string]*host{}
		}
		x = &host{since: now, changed: make(chan struct{})}
		h.hosts[t.name] = x
	}
	return x.refuse(now, t.began, pause, resp.Status)
}

// Until returns the end of the host's pause. A zero or past time means that the host accepts requests now.
func (h *Throttle) Until(name string) time.Time {
	h.mu.Lock()
	defer h.mu.Unlock()
	if x := h.hosts[name]; x != nil {
		return x.until
	}
	return time.Time{}
}

// pauseOver waits until the host's pause is over, without taking a permit.
func (h *Throttle) pauseOver(ctx context.Context, name string) error {
	for {
		wait := time.Until(h.Until(name))
		if wait <= 0 {
			return ctx.Err()
		}
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Paused lists the hosts that have a pause, by name.
func (h *Throttle) Paused() []Pause {
	now := time.Now()
	h.mu.Lock()
	defer h.mu.Unlock()
	var all []Pause
	for name, x := range h.hosts {
		if x.until.After(now) {
			all = append(all, Pause{Host: name, Until: x.until, Why: x.why})
		}
	}
	slices.SortFunc(all, func(a, b Pause) int { return cmp.Compare(a.Host, b.Host) })
	return all
}

// asked reports whether a response asks for a pause, and its length; 0 means unspecified.
func asked(resp *http.Response, now time.Time) (pause time.Duration, refused bool) {
	if resp == nil || resp.StatusCode != http.StatusTooManyRequests && resp.StatusCode != http.StatusServiceUnavailable {
		return 0, false
	}
	said := resp.Header.Get("Retry-After")
	if n, err := strconv.ParseUint(said, 10, 32); err == nil {
		return time.Duration(n) * time.Second, true
	}
	if at, err := http.ParseTime(said); err == nil {
		if date, err := http.ParseTime(resp.Header.Get("Date")); err == nil {
			now = date // by the host's clock, which may be wrong
		}
		return max(at.Sub(now), 0), true
	}
	return 0, resp.StatusCode == http.StatusTooManyRequests
}
