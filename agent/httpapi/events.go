package httpapi

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// defaultHeartbeat is the interval between heartbeats of an idle stream.
	defaultHeartbeat = 10 * time.Second
	// eventPage is how many events are read per batch. It keeps a line below a megabyte.
	eventPage = 500
	// writeTimeout ends a stream whose reader has stopped reading.
	writeTimeout = 30 * time.Second
)

// topicCapabilities maps each topic to the capability that reading its events needs, in the event's namespace if the
// capability applies to namespaces. Nobody can read topics that are missing here.
var topicCapabilities = map[sheaf.Topic]Capability{
	sheaf.TopicRun: ReadJobs, sheaf.TopicPartition: ReadJobs, sheaf.TopicNamespace: ReadJobs, sheaf.TopicSecret: ReadSecrets,
	sheaf.TopicNode: ReadNodes, sheaf.TopicServer: ReadAgent, sheaf.TopicOperator: ReadOperator, sheaf.TopicACL: ManageACL,
	sheaf.TopicRegion: ReadAgent,
}

// eventParams are the parameters of the stream of events.
type eventParams struct {
	Topic       string `query:"topic" maxLength:"128" doc:"topics, separated by commas; default: all that the caller may read"`
	Filter      string `query:"filter" doc:"HCL expression over the fields of an event"`
	Index       string `query:"index" doc:"start after this log entry; 0 includes all events kept; default: only new events"`
	Namespace   string `query:"namespace" maxLength:"64" doc:"only events in this namespace or in none; default: all readable ones"`
	LastEventID string `header:"Last-Event-ID" maxLength:"20" doc:"index, as a browser's EventSource sends it"`
	Accept      string `header:"Accept" doc:"text/event-stream for server-sent events"`
}

// events streams the cluster's events. Any server can serve them, because all servers derive the same events.
func (a *API) events(w http.ResponseWriter, r *http.Request, in *eventParams) error {
	f, err := newEventFilter(r.Context(), in)
	if err != nil {
		return err
	}
	release, err := a.waits.acquire()
	if err != nil {
		return err
	}
	defer release()
	log := a.Server.Events()
	after, present, err := in.after()
	if err != nil {
		return err
	}
	if !present {
		after = log.Index()
	}
	watch := log.Watch(f.topics)
	defer watch.Close()
	a.announceHeartbeat(w)
	out := newEventWriter(w, strings.Contains(in.Accept, "text/event-stream"))
	heartbeat := time.NewTicker(a.Limits.Heartbeat)
	defer heartbeat.Stop()
	// The first line is sent immediately. It has the index from which the stream is complete.
	for first := true; ; first = false {
		found, until, gap := log.Since(after, f.topics, eventPage)
		line := api.EventLine{Index: until}
		if line.Events, err = f.apply(found, a.visibleEvent); err != nil {
			return out.fail(err)
		}
		if gap != nil {
			line.Gap = (*api.EventGap)(gap)
		}
		if first || len(line.Events) > 0 || gap != nil {
			if out.write(line) != nil {
				return nil // the reader disconnected or stopped reading
			}
		}
		more := len(found) > 0 && until > after
		after = until
		if more {
			continue // until all events are sent
		}
		select {
		case <-r.Context().Done():
			return out.fail(revocationError(r.Context()))
		case <-watch.C:
		case <-heartbeat.C:
			if out.write(api.EventLine{Index: after}) != nil {
				return nil
			}
		}
	}
}

func (p *eventParams) after() (index uint64, present bool, err error) {
	raw := p.Index
	if p.LastEventID != "" {
		raw = p.LastEventID
	}
	if raw == "" {
		return 0, false, nil
	}
	index, _, err = ReadParams{Index: raw}.parse()
	return index, true, err
}

// eventFilter selects the events that a caller gets.
type eventFilter struct {
	ctx       context.Context
	topics    []sheaf.Topic
	filter    *Filter
	namespace string // "" and "*" mean all that the caller may read
}

func newEventFilter(ctx context.Context, in *eventParams) (eventFilter, error) {
	f := eventFilter{ctx: ctx, namespace: in.Namespace}
	var err error
	if f.filter, err = ParseFilter(in.Filter); err != nil {
		return f, err
	}
	if _, err := f.filter.Match(sheaf.Event{}); err != nil {
		return f, err
	}
	callerACL := aclFrom(ctx)
	if in.Topic == "" {
		for _, t := range sheaf.Topics {
			if callerACL.AllowsSomewhere(topicCapabilities[t]) {
				f.topics = append(f.topics, t)
			}
		}
		return f, nil
	}
	for _, name := range strings.Split(in.Topic, ",") {
		t := sheaf.Topic(strings.TrimSpace(name))
		switch need, known := topicCapabilities[t]; {
		case !known:
			return f, sheaf.Invalid.Errorf("there is no topic %q", name).WithField("topic").WithLimit(topicList())
		case !callerACL.AllowsSomewhere(need):
			return f, sheaf.Denied.Errorf("the token lacks %s, which topic %q needs", need, t).WithField("topic").
				WithHint("`agent acl token self` shows what it may do")
		}
		f.topics = append(f.topics, t)
	}
	return f, nil
}

func topicList() string {
	var names []string
	for _, t := range sheaf.Topics {
		names = append(names, string(t))
	}
	return strings.Join(names, ", ")
}

// apply returns the events that the caller requested and may see.
func (f eventFilter) apply(all []sheaf.Event, visible func(context.Context, sheaf.Event) sheaf.Event) ([]sheaf.Event, error) {
	callerACL := aclFrom(f.ctx)
	var matching []sheaf.Event
	for _, e := range all {
		need, known := topicCapabilities[e.Topic]
		if !known || !callerACL.Allows(need, e.Namespace) || f.namespace != "" && f.namespace != "*" && e.Namespace != "" &&
			e.Namespace != f.namespace {
			continue
		}
		e = visible(f.ctx, e)
		ok, err := f.filter.Match(e)
		if err != nil {
			return nil, err
		}
		if ok {
			matching = append(matching, e)
		}
	}
	return slices.Clip(matching), nil
}

// eventWriter writes lines as NDJSON or as server-sent events.
type eventWriter struct {
	w    http.ResponseWriter
	ctl  *http.ResponseController
	sse  bool
	sent bool
}

func newEventWriter(w http.ResponseWriter, sse bool) *eventWriter {
	return &eventWriter{w: w, ctl: http.NewResponseController(w), sse: sse}
}

func (e *eventWriter) begin() {
	if e.sent {
		return
	}
	e.sent = true
	kind := "application/x-ndjson"
	if e.sse {
		kind = "text/event-stream"
	}
	e.w.Header().Set("Content-Type", kind)
}

// write sends a line and flushes it. It fails if the reader does not read for writeTimeout.
func (e *eventWriter) write(line any) error {
	e.begin()
	b, err := json.Marshal(line)
	if err != nil {
		return err
	}
	if err := e.ctl.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil && e.ctl.Flush() != nil {
		return err
	}
	if e.sse {
		id := ""
		if l, ok := line.(api.EventLine); ok {
			id = "id: " + strconv.FormatUint(l.Index, 10) + "\n"
		}
		b = fmt.Appendf(nil, "%sdata: %s\n", id, b)
	}
	if _, err := e.w.Write(append(b, '\n')); err != nil {
		return err
	}
	return e.ctl.Flush()
}

// fail ends the stream with an error: as an error response if nothing was sent yet, else as the last line.
func (e *eventWriter) fail(err error) error {
	if err == nil || !e.sent {
		return err
	}
	_ = e.write(toStreamError(err))
	return nil
}
