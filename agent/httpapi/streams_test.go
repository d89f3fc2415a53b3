package httpapi_test

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/agent"
	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

// client returns a Go client for the agent.
func (s *testAgent) client() *api.Client {
	s.t.Helper()
	c, err := api.New(api.Config{Address: s.base})
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(c.Close)
	return c
}

// collect reads events until one has the type last.
func collect(t *testing.T, c *api.Client, o api.EventOptions, last string) (got []sheaf.Event, lines []api.EventLine) {
	t.Helper()
	for line, err := range c.Events(t.Context(), o) {
		if err != nil {
			t.Fatal(err)
		}
		lines = append(lines, line)
		for _, e := range line.Events {
			if got = append(got, e); e.Type == last {
				return got, lines
			}
		}
	}
	t.Fatal("the stream ended")
	return nil, nil
}

func types(events []sheaf.Event) string {
	var all []string
	for _, e := range events {
		all = append(all, e.Type+" "+e.Status)
	}
	return strings.Join(all, ", ")
}

func TestEvents(t *testing.T) {
	s := startAgent(t, func(c *agent.Config) { c.HTTP = &agent.HTTPConfig{Heartbeat: "20ms"} })
	c := s.client()
	s.runMockJob("first", 3)
	status, _, body := s.call("DELETE", "/v1/job/first", "")
	if status != http.StatusNoContent {
		t.Fatal(body)
	}
	zero := uint64(0)
	all, _ := collect(t, c, api.EventOptions{After: &zero}, "RunDeleted")
	for _, want := range []string{"NodeRegistered", "RunRegistered", "PartitionsPlaced", "PartitionsSucceeded",
		"RunStatusChanged succeeded"} {
		if !strings.Contains(types(all), want) {
			t.Errorf("want %s, got %s", want, types(all))
		}
	}
	runs, _ := collect(t, c, api.EventOptions{After: &zero, Topics: []sheaf.Topic{sheaf.TopicRun},
		Filter: `was == "running" || type == "RunDeleted"`}, "RunDeleted")
	if got := types(runs); got != "RunStatusChanged succeeded, RunDeleted succeeded" {
		t.Errorf("filtered: got %s, want the last two events of the run", got)
	}
	rest, _ := collect(t, c, api.EventOptions{After: &runs[0].Index, Topics: []sheaf.Topic{sheaf.TopicRun}}, "RunDeleted")
	if got := types(rest); got != "RunDeleted succeeded" {
		t.Errorf("resumed: got %s, want only RunDeleted", got)
	}
	if got, _ := collect(t, c, api.EventOptions{After: &zero, Namespace: "other"}, "NodeRegistered"); slices.ContainsFunc(got,
		func(e sheaf.Event) bool { return e.Namespace != "" }) {
		t.Errorf("other namespace: got %s, want no namespaced events", types(got))
	}

	// Heartbeats arrive without events, and only new events are sent.
	beats := 0
	for line, err := range c.Events(t.Context(), api.EventOptions{Topics: []sheaf.Topic{sheaf.TopicACL}}) {
		if err != nil {
			t.Fatal(err)
		}
		if len(line.Events) > 0 || line.Index < runs[1].Index {
			t.Fatalf("got %+v, want a heartbeat without events", line)
		}
		if beats++; beats == 3 {
			break
		}
	}
	for path, want := range map[string]string{
		"/v1/events?topic=nope":       `"field":"topic","limit":"run, partition`,
		"/v1/events?filter=nope":      `"field":"filter"`,
		"/v1/events?index=-1":         `"field":"index"`,
		"/v1/events?since=1":          `it takes: topic, filter, index, namespace`,
		"/v1/agent/monitor?level=x":   `"field":"level"`,
		"/v1/agent/monitor?agent=foo": `there is no agent`,
	} {
		if status, _, body := s.call("GET", path, ""); status < 400 || !strings.Contains(body, want) {
			t.Errorf("%s: got %d %s, want an error with %s", path, status, body, want)
		}
	}
}

// TestServerSentEvents: a browser's EventSource gets the same events, and resumes with its own header.
func TestServerSentEvents(t *testing.T) {
	s := startAgent(t)
	s.runMockJob("first", 1)
	read := func(last string) (text string, id string) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.base+"/v1/events?topic=run&index=0", nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Accept", "text/event-stream")
		if last != "" {
			req.Header.Set("Last-Event-ID", last)
		}
		resp, err := s.http.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if got := resp.Header.Get("Content-Type"); got != "text/event-stream" {
			t.Fatalf("got Content-Type %s, want text/event-stream", got)
		}
		for in := bufio.NewScanner(resp.Body); in.Scan() && in.Text() != ""; {
			if n, ok := strings.CutPrefix(in.Text(), "id: "); ok {
				id = n
			}
			text += in.Text() + "\n"
		}
		return text, id
	}
	text, id := read("")
	if !strings.Contains(text, `data: {"index":`) || !strings.Contains(text, "RunRegistered") || id == "" {
		t.Errorf("got %s, want RunRegistered as an event with an ID", text)
	}
	if text, _ := read(id); strings.Contains(text, "RunRegistered") {
		t.Errorf("resumed after %s: got %s, want no earlier events", id, text)
	}
}

func TestMonitor(t *testing.T) {
	s := startAgent(t, func(c *agent.Config) { c.HTTP = &agent.HTTPConfig{Heartbeat: "20ms"} })
	ran := false
	for line, err := range s.client().Monitor(t.Context(), api.MonitorOptions{Level: "debug"}) {
		if err != nil {
			t.Fatal(err)
		}
		if !ran { // the stream is open, so it includes all later records
			ran = true
			s.runMockJob("r", 1)
		}
		if line.Level == "DEBUG" && line.Attrs["part"] != "" {
			return
		}
	}
	t.Error("the stream ended")
}

// TestWaitsAreBounded: reads that wait are rejected above the limit, and accepted again later.
func TestWaitsAreBounded(t *testing.T) {
	s := startAgent(t, func(c *agent.Config) { c.HTTP = &agent.HTTPConfig{MaxWaits: 3} })
	s.runMockJob("first", 1)
	_, h, _ := s.call("GET", "/v1/job/first", "")
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan int, 20)
	for range 20 {
		go func() {
			req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.base+"/v1/job/first?wait=10m&index="+h.Get("X-Sheaf-Index"), nil)
			if err != nil {
				panic(err)
			}
			resp, err := s.http.Do(req)
			if err != nil {
				ended <- 0
				return
			}
			defer resp.Body.Close()
			ended <- resp.StatusCode
		}()
	}
	for range 17 {
		if got := <-ended; got != http.StatusTooManyRequests {
			t.Errorf("got status %d, want 429", got)
		}
	}
	if status, _, body := s.call("GET", "/v1/jobs", ""); status != http.StatusOK {
		t.Errorf("non-blocking read: got %d %s, want 200", status, body)
	}
	if status, header, body := s.call("GET", "/v1/events", ""); status != http.StatusTooManyRequests || header.Get("Retry-After") == "" ||
		!strings.Contains(body, `"limit":"3 at once"`) {
		t.Errorf("stream over the limit: got %d %s, want 429 with its limit", status, body)
	}
	cancel()
	for range 3 {
		if got := <-ended; got != 0 {
			t.Errorf("blocking read: got status %d, want it cancelled", got)
		}
	}
	// The slots are free once the agent detects the disconnects.
	for {
		status, _, _ := s.call("GET", fmt.Sprintf("/v1/job/first?wait=10ms&index=%s", h.Get("X-Sheaf-Index")), "")
		if status == http.StatusOK {
			return
		}
	}
}
