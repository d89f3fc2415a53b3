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

// service answers a limited number of requests in each window and refuses the others, like services with quotas. It
// uses the clock of synctest.
type service struct {
	most   int
	window time.Duration
	says   func(left time.Duration) string // value of Retry-After

	mu                sync.Mutex
	begin             time.Time
	n                 int
	refused, answered int
	early             int // requests that came before the end of their pause
	not               time.Time
}

func answer(status int, retryAfter string) *http.Response {
	resp := &http.Response{StatusCode: status, Status: strconv.Itoa(status) + " " + http.StatusText(status), Header: http.Header{},
		Body: io.NopCloser(strings.NewReader(""))}
	if retryAfter != "" {
		resp.Header.Set("Retry-After", retryAfter)
	}
	return resp
}

func (s *service) RoundTrip(*http.Request) (*http.Response, error) {
	s.mu.Lock()
	now := time.Now()
	if now.Before(s.not) {
		s.early++
	}
	if now.Sub(s.begin) >= s.window {
		s.begin, s.n = now, 0
	}
	s.n++
	resp := answer(http.StatusOK, "")
	if s.n <= s.most {
		s.answered++
	} else {
		s.refused++
		resp = answer(http.StatusTooManyRequests, s.says(s.window-now.Sub(s.begin)))
	}
	s.mu.Unlock()
	time.Sleep(10 * time.Millisecond)
	if at := resp.Header.Get("Retry-After"); at != "" {
		s.mu.Lock()
		s.not = s.begin.Add(s.window)
		s.mu.Unlock()
	}
	return resp, nil
}

func seconds(left time.Duration) string { return strconv.Itoa(int(math.Ceil(left.Seconds()))) }

// get sends a request until the host does not refuse it.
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
	for name, says := range map[string]func(left time.Duration) string{
		"seconds": seconds,
		"a date": func(left time.Duration) string {
			return time.Now().Add(left + time.Second).UTC().Format(http.TimeFormat)
		},
		"nothing": func(time.Duration) string { return "" },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, hosts, begin := &service{most: 20, window: 10 * time.Second, says: says}, &Throttle{}, time.Now()
				var all sync.WaitGroup
				for range 60 {
					all.Go(func() {
						if resp, err := get(t.Context(), hosts, s); err != nil || resp.StatusCode != http.StatusOK {
							t.Errorf("%v, %v", resp, err)
						}
					})
				}
				all.Wait()
				if took := time.Since(begin); s.answered != 60 || s.early > 0 || took > time.Minute {
					t.Errorf("%d of 60 were answered in %v, %d requests came early", s.answered, took, s.early)
				}
				if s.refused > 60 { // 40 are sent before the first refusal arrives
					t.Errorf("%d requests were refused", s.refused)
				}
			})
		})
	}
}

// TestOneGoesFirst checks that after a pause a busy host sees one request, not all that wait.
func TestOneGoesFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hosts := &Throttle{}
		permit, _ := hosts.Acquire(t.Context(), "h")
		if !permit.Release(answer(http.StatusServiceUnavailable, "30")) {
			t.Fatal("a pause is not waited for")
		}
		if p := hosts.Paused(); len(p) != 1 || p[0].Host != "h" || time.Until(p[0].Until) != 30*time.Second ||
			p[0].Why != "503 Service Unavailable" {
			t.Errorf("paused: %+v", p)
		}
		turns := make(chan *Permit, 10)
		for range 10 {
			go func() {
				permit, err := hosts.Acquire(t.Context(), "h")
				if err != nil {
					t.Error(err)
				}
				turns <- permit
			}()
		}
		time.Sleep(30*time.Second - 1)
		synctest.Wait()
		if n := len(turns); n != 0 {
			t.Errorf("%d went before the pause was over", n)
		}
		for i, want := range []int{1, 2, 4} {
			time.Sleep(time.Second)
			synctest.Wait()
			if len(turns) != want {
				t.Fatalf("round %d: %d went at once, want %d", i, len(turns), want)
			}
			for range want {
				(<-turns).Release(answer(http.StatusOK, ""))
			}
		}
		if other, err := hosts.Acquire(t.Context(), "other"); err != nil || other == nil {
			t.Errorf("another host: %v", err)
		}
		time.Sleep(time.Second)
		synctest.Wait()
		for range 3 {
			(<-turns).Release(nil)
		}
		if p := hosts.Paused(); len(p) != 0 {
			t.Errorf("still paused: %+v", p)
		}
	})
}

// TestGivesUp checks that refusals become an error if a host refuses forever, and that a host that is down is not
// throttled.
func TestGivesUp(t *testing.T) {
	for name, c := range map[string]struct {
		answer *http.Response
		within time.Duration
	}{
		"a quota without end":  {answer(http.StatusTooManyRequests, ""), 6 * time.Minute},
		"a day of refusals":    {answer(http.StatusTooManyRequests, "3600"), 24 * time.Hour},
		"a month":              {answer(http.StatusTooManyRequests, "2592000"), 0},
		"down, says nothing":   {answer(http.StatusServiceUnavailable, ""), 0},
		"down, says no number": {answer(http.StatusServiceUnavailable, "soon"), 0},
		"an error":             {answer(http.StatusInternalServerError, "10"), 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				begin := time.Now()
				resp, err := get(t.Context(), &Throttle{}, always{c.answer})
				if took := time.Since(begin); err != nil || resp != c.answer || took > c.within || took < c.within/2 {
					t.Errorf("%v, %v after %v", resp, err, took)
				}
			})
		})
	}
}

type always struct{ resp *http.Response }

func (a always) RoundTrip(*http.Request) (*http.Response, error) { return a.resp, nil }

func TestCancel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := get(ctx, &Throttle{}, always{answer(http.StatusTooManyRequests, "3600")}); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%v", err)
		}
	})
}

// TestTransport checks that a library gets the refusal only after the pause, so that it signs the next request then.
func TestTransport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hosts := &Throttle{}
		s := &service{most: 1, window: 10 * time.Second, says: seconds}
		client := &http.Client{Transport: hosts.Transport(s)}
		for i, want := range []int{200, 429, 200} {
			begin := time.Now()
			resp, err := client.Get("http://data.example.org/")
			if err != nil {
				t.Fatal(err)
			}
			resp.Body.Close()
			if took := time.Since(begin); resp.StatusCode != want || (took > 9*time.Second) != (want == 429) {
				t.Errorf("request %d: %s after %v", i, resp.Status, took)
			}
		}
	})
}
