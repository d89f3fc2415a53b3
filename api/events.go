package api

import (
	"context"
	"iter"
	"net/url"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// EventLine is one line of the event stream. A line without events is a heartbeat that also advances the index.
type EventLine struct {
	Index  uint64        `json:"index"`            // pass it as After to resume; one line has all events of a log entry
	Events []sheaf.Event `json:"events,omitempty"` // in log order
	Gap    *EventGap     `json:"gap,omitempty"`    // set if events before this line are missing
}

// EventGap reports that the server no longer has the events of the log entries after After, up to Until.
type EventGap struct {
	After uint64 `json:"after"` // index of the last entry before the gap
	Until uint64 `json:"until"` // index of the last entry in it
}

// EventOptions select events.
type EventOptions struct {
	Topics []sheaf.Topic // default: all that the caller may read
	Filter string        // HCL expression over the fields of an event
	// After resumes after the index of an earlier line. nil starts with new events, 0 with the oldest that the server
	// keeps.
	After *uint64
	// Namespace selects the events of one namespace, or of all with "*". The default is the client's namespace. Events
	// without a namespace are always included.
	Namespace string
}

// Events streams events until ctx is done, the caller stops the iteration or the connection breaks. To resume, pass the
// last line's Index. The first line arrives immediately.
func (c *Client) Events(ctx context.Context, o EventOptions) iter.Seq2[EventLine, error] {
	q := url.Values{}
	var topics []string
	for _, t := range o.Topics {
		topics = append(topics, string(t))
	}
	setIfNotEmpty(q, "topic", strings.Join(topics, ","))
	setIfNotEmpty(q, "filter", o.Filter)
	setIfNotEmpty(q, "namespace", o.Namespace)
	if o.After != nil {
		q.Set("index", strconv.FormatUint(*o.After, 10))
	}
	return streamSeq[EventLine](ctx, c, "/v1/events", q)
}

// MonitorOptions select an agent and the level of its log.
type MonitorOptions struct {
	Level string // debug, info, warn or error; default: info
	Agent string // name of another agent, or ID of its node; default: the responding agent
}

// LogLine is a record of an agent's log. A line without a message is a heartbeat.
type LogLine struct {
	Time    string            `json:"time,omitempty"`    // RFC 3339, with milliseconds
	Level   string            `json:"level,omitempty"`   // the severity
	Message string            `json:"msg,omitempty"`     // what happened
	Attrs   map[string]string `json:"attrs,omitempty"`   // further values of the record
	Dropped uint64            `json:"dropped,omitempty"` // preceding records dropped, because the reader was too slow
}

// Monitor follows an agent's log, starting with its newest records.
func (c *Client) Monitor(ctx context.Context, o MonitorOptions) iter.Seq2[LogLine, error] {
	q := url.Values{}
	setIfNotEmpty(q, "level", o.Level)
	setIfNotEmpty(q, "agent", o.Agent)
	return streamSeq[LogLine](ctx, c, "/v1/agent/monitor", q)
}

func setIfNotEmpty(q url.Values, name, value string) {
	if value != "" {
		q.Set(name, value)
	}
}

// streamSeq reads an NDJSON stream of T. An error ends the sequence.
func streamSeq[T any](ctx context.Context, c *Client, path string, q url.Values) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		var zero T
		stopped := false
		err := stream(ctx, c, path, q, func(line T) error {
			if !yield(line, nil) {
				stopped = true
				return context.Canceled
			}
			return nil
		})
		if err != nil && !stopped {
			yield(zero, err)
		}
	}
}
