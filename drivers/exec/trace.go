package exec

import (
	"cmp"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/trace"
	"github.com/sheaf-run/agent/userfiles/deps"
)

// tracing is the state of a slot whose executions are traced. The filter stays on its thread, so such a slot runs no others.
type tracing struct {
	tracer   *trace.Tracer
	hidden   []string       // see [Isolation]
	replaced []string       // the directories of which each view has its own
	thread   *trace.Thread  // that has forked the last program; nil if tracing is unavailable
	settings trace.Settings // of that program
	place    place          // of the next
	err      error          // why it is unavailable
}

// place has the directories of an execution.
type place struct {
	hostDir         string   // its working directory outside its mounts; "" if it works in place
	own             []string // the temporary directories of all slots, and the targets of its mounts
	masked, mounted []string // see trace.Settings
}

// setPlace notes where the slot's next program runs.
func (t *slot) setPlace(hostDir string, inPlace bool, mounts []*driverpb.Mount) {
	if t.tracing == nil {
		return
	}
	p := place{}
	if !inPlace {
		p.hostDir = hostDir
	}
	if t.tmp != nil {
		p.own = append(p.own, filepath.Dir(t.tmp.path))
	}
	if t.hostNS >= 0 {
		p.own, p.masked = append(p.own, t.tracing.replaced...), slices.Concat(t.tracing.hidden, t.tracing.replaced)
		for _, m := range mounts {
			if p.own = append(p.own, m.GetTarget()); m.GetTarget() == m.GetSource() {
				p.mounted = append(p.mounted, m.GetTarget())
			} else {
				p.masked = append(p.masked, m.GetTarget())
			}
		}
	}
	t.tracing.place = p
}

func (s *session) newTracing() *tracing {
	t := &tracing{tracer: &s.tracer}
	if isolation := s.driver.isolation; isolation != nil {
		t.hidden = isolation.Hidden
		if isolation.Users {
			t.replaced = memoryTempDirs
		}
	}
	return t
}

// isOrphaned reports whether the slot's tracer has died. t may be nil.
func (t *tracing) isOrphaned() bool { return t != nil && t.thread.IsOrphaned() }

// noRing keeps libuv from opening files through io_uring, which the tracer does not see.
const noRing = "UV_USE_IO_URING"

// attach has the calling thread traced, and returns the variables that its programs need then. t may be nil.
func (t *tracing) attach(env []string) []string {
	if t == nil {
		return env
	}
	if t.thread == nil && t.err == nil {
		t.thread, t.err = t.tracer.Attach()
	}
	if _, isSet := lookupEnv(env, noRing); isSet || t.thread == nil {
		return env
	}
	return append(slices.Clip(env), noRing+"=0")
}

// begin follows attach, and describes the next program of the thread. t may be nil.
func (t *tracing) begin(start *driverpb.Start, dir string, env []string, hasLoader bool, opens []trace.Open) error {
	if t == nil || t.thread == nil {
		return nil
	}
	settings := t.settingsFor(start, dir, env)
	settings.HasLoader, settings.Opens = hasLoader, opens
	// This saves a round trip. With a user, the directory is opened.
	if settings.User == 0 && opens == nil && reflect.DeepEqual(settings, t.settings) {
		return nil
	}
	t.settings = settings
	return t.thread.Begin(settings)
}

func (t *tracing) settingsFor(start *driverpb.Start, dir string, env []string) trace.Settings {
	request := start.GetTracing()
	s := trace.Settings{Run: start.GetHandle(), Dir: dir, Home: getenv(env, "HOME"), Temp: getenv(env, "TMPDIR"),
		Path: getenv(env, "PATH"), OldDir: getenv(env, "OLDPWD"), User: start.GetUser(), Masked: t.place.masked, Mounted: t.place.mounted,
		Roots: toStrings(request.GetRoots()), Own: append(toStrings(request.GetOwn()), t.place.own...),
		System: request.GetSystem(), Connections: request.GetConnections(), ByTime: request.GetByTime()}
	if copies := string(request.GetCopy()); copies != "" {
		s.Kind, s.Private, s.HostPrivate = trace.OnCopies, copies, copies
		return s
	}
	s.Own = append(s.Own, t.hidden...)
	for _, m := range start.GetMounts() {
		s.Own = append(s.Own, m.GetSource())
	}
	if request.GetReuse() {
		s.Kind, s.Path = trace.Job, string(request.GetPath())
		if t.place.hostDir != "" && dir != "/" {
			s.Private, s.HostPrivate = dir, t.place.hostDir
		}
	}
	return s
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
			traced.Trace = result.Trace
			if err != nil {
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
