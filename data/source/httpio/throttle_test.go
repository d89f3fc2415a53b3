package httpio

import (
	"context"
	"errors"
	"io"
	"math"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// quotaService accepts a limited number of requests in each window and rejects the others, like services with quotas. It
// uses the clock of synctest.
type quotaService struct {
	limit      int
	window     time.Duration
	retryAfter func(left time.Duration) string // value of Retry-After

	mu                 sync.Mutex
	windowStart        time.Time
	n                  int
	rejected, accepted int
	early              int // requests that came before the end of their pause
	notBefore          time.Time
	announced          time.Time // when the caller learned of notBefore; a request of that instant may have been on its way
}

func newResponse(status int, retryAfter string) *http.Response {
	resp := &http.Response{StatusCode: status, Status: strconv.Itoa(status) + " " + http.StatusText(status), Header: http.Header{},
		Body: io.NopCloser(strings.NewReader(""))}
	if retryAfter != "" {
		resp.Header.Set("Retry-After", retryAfter)
	}
	return resp
}

func (s *quotaService) RoundTrip(*http.Request) (*http.Response, error) {
	s.mu.Lock()
	now := time.Now()
	if now.After(s.announced) && now.Before(s.notBefore) {
		s.early++
	}
	if now.Sub(s.windowStart) >= s.window {
		s.windowStart, s.n = now, 0
	}
	s.n++
	resp := newResponse(http.StatusOK, "")
	if s.n <= s.limit {
		s.accepted++
	} else {
		s.rejected++
		resp = newResponse(http.StatusTooManyRequests, s.retryAfter(s.window-now.Sub(s.windowStart)))
	}
	s.mu.Unlock()
	time.Sleep(10 * time.Millisecond)
	if header := resp.Header.Get("Retry-After"); header != "" {
		s.mu.Lock()
		if end := s.windowStart.Add(s.window); end.After(s.notBefore) {
			s.notBefore, s.announced = end, time.Now()
		}
		s.mu.Unlock()
	}
	return resp, nil
}

func seconds(left time.Duration) string { return strconv.Itoa(int(math.Ceil(left.Seconds()))) }

// get sends a request until the host does not reject it.
func get(ctx context.Context, hosts *Throttle, s http.RoundTripper) (*http.Response, error) {
	for {
		permit, err := hosts.Acquire(ctx, "data.example.org")
		if err != nil {
			return nil, err
		}
		resp, err := s.RoundTrip(nil)
		if err != nil {
			return nil, err
		}
		if !permit.Release(resp) {
			return resp, nil
		}
	}
}

// TestQuota checks that 60 requests all succeed on a host that allows 20 in 10 seconds.
func TestQuota(t *testing.T) {
	for name, header := range map[string]func(left time.Duration) string{
		"seconds": seconds,
		"a date": func(left time.Duration) string {
			return time.Now().Add(left + time.Second).UTC().Format(http.TimeFormat)
		},
		"nothing": func(time.Duration) string { return "" },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, hosts, begin := &quotaService{limit: 20, window: 10 * time.Second, retryAfter: header}, &Throttle{}, time.Now()
				var all sync.WaitGroup
				for range 60 {
					all.Go(func() {
						if resp, err := get(t.Context(), hosts, s); err != nil || resp.StatusCode != http.StatusOK {
							t.Errorf("got %v, %v, want 200", resp, err)
						}
					})
				}
				all.Wait()
				if elapsed := time.Since(begin); s.accepted != 60 || s.early > 0 || elapsed > time.Minute {
					t.Errorf("got %d requests accepted in %v and %d early ones, want 60 within a minute and none early",
						s.accepted, elapsed, s.early)
				}
				if s.rejected > 70 { // 40 are sent before the first rejection arrives, and the slow start probes each window
					t.Errorf("got %d rejections, want at most 70", s.rejected)
				}
			})
		})
	}
}

// TestSlowStart checks that after a pause a busy host sees one request, not all that wait.
func TestSlowStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hosts := &Throttle{}
		permit, _ := hosts.Acquire(t.Context(), "h")
		if !permit.Release(newResponse(http.StatusServiceUnavailable, "30")) {
			t.Fatal("got no retry after a pause, want one")
		}
		if p := hosts.Paused(); len(p) != 1 || p[0].Host != "h" || time.Until(p[0].Until) != 30*time.Second ||
			p[0].Reason != "503 Service Unavailable" {
			t.Errorf("got the pauses %+v, want h for 30s", p)
		}
		permits := make(chan *Permit, 10)
		for range 10 {
			go func() {
				permit, err := hosts.Acquire(t.Context(), "h")
				if err != nil {
					t.Error(err)
				}
				permits <- permit
			}()
		}
		time.Sleep(30*time.Second - 1)
		synctest.Wait()
		if n := len(permits); n != 0 {
			t.Errorf("got %d requests during the pause, want 0", n)
		}
		for i, want := range []int{1, 2, 4} {
			time.Sleep(time.Second)
			synctest.Wait()
			if len(permits) != want {
				t.Fatalf("round %d: %d went at once, want %d", i, len(permits), want)
			}
			for range want {
				(<-permits).Release(newResponse(http.StatusOK, ""))
			}
		}
		if other, err := hosts.Acquire(t.Context(), "other"); err != nil || other == nil {
			t.Errorf("another host: got %v, want a permit", err)
		}
		time.Sleep(time.Second)
		synctest.Wait()
		for range 3 {
			(<-permits).Release(nil)
		}
		if p := hosts.Paused(); len(p) != 0 {
			t.Errorf("got the pauses %+v, want none", p)
		}
	})
}

// TestStopsRetrying checks that rejections become an error if a host rejects forever, and that a host that is down is not
// throttled.
func TestStopsRetrying(t *testing.T) {
	for name, c := range map[string]struct {
		response *http.Response
		within   time.Duration
	}{
		"a quota without end":  {newResponse(http.StatusTooManyRequests, ""), 6 * time.Minute},
		"a day of refusals":    {newResponse(http.StatusTooManyRequests, "3600"), 24 * time.Hour},
		"a month":              {newResponse(http.StatusTooManyRequests, "2592000"), 0},
		"down, says nothing":   {newResponse(http.StatusServiceUnavailable, ""), 0},
		"down, says no number": {newResponse(http.StatusServiceUnavailable, "soon"), 0},
		"an error":             {newResponse(http.StatusInternalServerError, "10"), 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				begin := time.Now()
				resp, err := get(t.Context(), &Throttle{}, fixedTransport{c.response})
				if elapsed := time.Since(begin); err != nil || resp != c.response || elapsed > c.within || elapsed < c.within/2 {
					t.Errorf("got %v, %v after %v, want the rejection within %v", resp, err, elapsed, c.within)
				}
			})
		})
	}
}

type fixedTransport struct{ resp *http.Response }

func (a fixedTransport) RoundTrip(*http.Request) (*http.Response, error) { return a.resp, nil }

func TestCancel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := get(ctx, &Throttle{}, fixedTransport{newResponse(http.StatusTooManyRequests, "3600")}); !errors.Is(err,
			context.DeadlineExceeded) {
			t.Errorf("got %v, want context.DeadlineExceeded", err)
		}
	})
}

// TestTransport checks that a library gets the rejection only after the pause, so that it signs the next request then.
func TestTransport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hosts := &Throttle{}
		s := &quotaService{limit: 1, window: 10 * time.Second, retryAfter: seconds}
		client := &http.Client{Transport: hosts.Transport(s)}
		for i, want := range []int{200, 429, 200} {
			begin := time.Now()
			resp, err := client.Get("http://data.example.org/")
			if err != nil {
				t.Fatal(err)
			}
			resp.Body.Close()
			if elapsed := time.Since(begin); resp.StatusCode != want || (elapsed > 9*time.Second) != (want == 429) {
				t.Errorf("request %d: got %s after %v, want %d, and a delay only for 429", i, resp.Status, elapsed, want)
			}
		}
	})
}
