package exec

import (
	"cmp"
	"fmt"
	"reflect"
	"strings"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/trace"
	"github.com/sheaf-run/agent/internal/deps"
)

// tracing is the state of a slot whose executions are traced. The filter stays on its thread, so such a slot runs no others.
type tracing struct {
	tracer   *trace.Tracer
	hidden   []string      // see [Isolation]
	thread   *trace.Thread // that has forked the last program; nil if tracing is unavailable
	settings trace.Settings
	err      error // why it is unavailable
}

func (s *session) newTracing() *tracing {
	t := &tracing{tracer: &s.tracer}
	if isolation := s.driver.isolation; isolation != nil {
		t.hidden = isolation.Hidden
	}
	return t
}

// begin prepares the calling thread to fork a traced program with a working directory and variables. t may be nil.
func (t *tracing) begin(start *driverpb.Start, dir string, env []string) error {
	if t == nil || t.err != nil {
		return nil
	}
	if !t.thread.IsCurrent() { // under Landlock, each program has its own
		t.settings = trace.Settings{}
		if t.thread, t.err = t.tracer.Attach(); t.err != nil {
			return nil
		}
	}
	request := start.GetTracing()
	settings := trace.Settings{Run: start.GetHandle(), Dir: dir, Home: getenv(env, "HOME"), Copy: string(request.GetCopy()),
		Roots: toStrings(request.GetRoots()), Own: toStrings(request.GetOwn()), User: start.GetUser()}
	if settings.Copy == "" {
		settings.Own = append(settings.Own, t.hidden...)
		for _, m := range start.GetMounts() {
			settings.Own = append(settings.Own, m.GetSource())
		}
	}
	if reflect.DeepEqual(settings, t.settings) { // saves a round trip
		return nil
	}
	t.settings = settings
	return t.thread.Begin(settings)
}

// finish adds the trace of a program to its Exited, and reports whether the slot can run another.
func (t *tracing) finish(args []string, x *driverpb.Exited) (reusable bool) {
	if t.thread == nil {
		x.Trace = gapTrace(t.err)
		return true
	}
	result, err := t.thread.Finish(trace.Ending{Succeeded: x.ExitCode == 0, Items: args})
	if err != nil {
		x.Error = cmp.Or(x.Error, err.Error())
		return false
	}
	x.Trace, x.TraceAbort = result.Trace, strings.ToValidUTF8(result.AbortCause, "?")
	if result.Changed != "" {
		x.Error = fmt.Sprintf("it cannot be traced, because %s, and cannot start again, because it has changed %q",
			x.TraceAbort, result.Changed)
	}
	return true
}

// cut sends the trace of a worker's last request.
func (s *session) cut(cut *driverpb.Cut) {
	e := s.find(cut.GetExecution())
	if e == nil {
		return
	}
	s.slots.Go(func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		if e.pid == 0 { // its Exited is on its way
			return
		}
		traced := &driverpb.Traced{Execution: cut.GetExecution(), Trace: gapTrace(e.tracing.err)}
		if thread := e.tracing.thread; thread != nil {
			result, err := thread.Finish(trace.Ending{Succeeded: cut.GetSucceeded(), Items: toStrings(cut.GetItems()), Continues: true})
			if traced.Trace = result.Trace; err != nil {
				traced.Trace = gapTrace(err)
			}
		}
		s.send(&driverpb.Event{Body: &driverpb.Event_Traced{Traced: traced}})
	})
}

// gapTrace returns a trace that says why there is none. Without a cause it returns nil.
func gapTrace(cause error) []byte {
	if cause == nil {
		return nil
	}
	return (&deps.Trace{Gap: cause.Error()}).Encode()
}

func toStrings(list [][]byte) []string {
	texts := make([]string, len(list))
	for i, b := range list {
		texts[i] = string(b)
	}
	return texts
}
