package api

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// afterSleep is a stream that breaks after an hour, as for a laptop that has slept. Later ones are empty until the end of an outage.
type afterSleep struct {
	outage time.Duration
	backAt time.Time
}

func (s *afterSleep) RoundTrip(r *http.Request) (*http.Response, error) {
	body := ""
	if s.backAt.IsZero() {
		time.Sleep(time.Hour) // on the fake clock of synctest, so it takes no time
		s.backAt = time.Now().Add(s.outage)
	} else if !time.Now().Before(s.backAt) {
		body = `{"done":true}` + "\n"
	}
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Body: io.NopCloser(strings.NewReader(body)), Request: r}, nil
}

func TestTimeoutCountsFromTheFirstFailure(t *testing.T) {
	for _, c := range []struct {
		outage         time.Duration
		waits, isError bool
	}{{outage: time.Second}, {outage: time.Hour, isError: true}, {outage: time.Hour, waits: true}} {
		synctest.Test(t, func(t *testing.T) {
			client, err := New(Config{Address: "http://agent.invalid"})
			if err != nil {
				t.Fatal(err)
			}
			client.http = &http.Client{Transport: &afterSleep{outage: c.outage}}
			options := EndedOptions{AwaitAgent: func(context.Context) bool { return c.waits }}
			if err := client.Ended(t.Context(), "r-1", options, nil); (err != nil) != c.isError {
				t.Errorf("%+v: got %v", c, err)
			}
		})
	}
}
