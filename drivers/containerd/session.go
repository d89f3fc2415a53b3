package containerd

import (
	"context"
	"encoding/json"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/internal/imageconfig"
	"github.com/sheaf-run/agent/drivers/reaper"
)

// session is one Execute call.
type session struct {
	driver    *Driver
	ctx       context.Context // ends when the client closes the stream; running containers continue
	clientCtx context.Context // ends, together with ctx, when the event stream is closed
	events    chan<- *driverpb.Event

	mu      sync.Mutex
	running map[string]*execution
	pools   map[string]*pool // pooled containers, by their kind
	idle    int              // number of idle pooled containers
	wg      sync.WaitGroup
}

// execution is a started or recovered execution without an Exited yet.
type execution struct {
	id        string
	container string          // its own container; "" if it runs in a pooled one
	single    bool            // its pooled container serves no other execution
	group     string          // the container's cgroup
	start     *driverpb.Start // nil if it was recovered
	conf      config          // of start; a recovered execution has only WritableRoot
	imageDir  string          // the image's working directory, if collecting has replaced it
	dir       string          // its working directory in the container
	home      string          // its home in the container, if that gets a writable layer
	window    drivers.Window
	logs      *drivers.WorkerLogs // nil unless it is a worker
	pid       uint32              // its container's PID 1, as seen by the host
	startTime time.Time
	stop      *stopRequest
	probe     atomic.Pointer[drivers.Probe] // nil until its program has started
}

// recoveryState is the state in Started that the client stores for Recover.
type recoveryState struct {
	BeganMs      int64 `json:"began_ms"` // Unix time
	WritableRoot bool  `json:"writable_root,omitempty"`
}

// Execute follows each execution in its own goroutine. Executions that still run when it returns continue, and
// Recover re-attaches to them.
func (d *Driver) Execute(ctx context.Context, commands <-chan *driverpb.Command, events chan<- *driverpb.Event) error {
	open, cancel := context.WithCancel(ctx)
	s := &session{driver: d, ctx: open, clientCtx: ctx, events: events, running: map[string]*execution{}, pools: map[string]*pool{}}
	defer s.wg.Wait()
	defer s.retireAll()
	defer cancel()
	d.mu.Lock()
	recovered := d.recovered
	d.recovered = nil
	d.mu.Unlock()
	for _, e := range recovered {
		s.run(e, s.resume)
	}
	for {
		select {
		case c, ok := <-commands:
			if !ok {
				return nil
			}
			s.handleCommand(c)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (s *session) handleCommand(c *driverpb.Command) {
	switch body := c.GetBody().(type) {
	case *driverpb.Command_Start:
		e := &execution{id: body.Start.GetExecution(), start: body.Start, stop: newStopRequest()}
		if err := drivers.DecodeConfig(Name, e.start.GetConfigJson(), &e.conf); err != nil {
			s.run(e, func(*execution) *driverpb.Exited { return notStarted(err) })
			return
		}
		isShared := e.start.GetShare() != ""
		// A reaper can wait only for its fixed time, but unlike a supervisor it outlives this process.
		needsSupervisor := e.start.GetAwaitBackground() && e.start.GetBackgroundTimeoutMs() != reaper.Timeout.Milliseconds()
		e.single = !isShared && needsSupervisor || isShared && e.conf.WritableRoot
		e.single = e.single || e.start.GetShare() == e.id
		if e.single {
			body.Start.Share = e.id
		}
		if body.Start.GetShare() != "" {
			s.run(e, s.runPooled)
			return
		}
		e.container = s.driver.containerID(e.id)
		e.group = s.driver.cgroupPath(e.container)
		s.run(e, s.launch)
	case *driverpb.Command_Stop:
		if e := s.find(body.Stop.GetExecution()); e != nil {
			e.stop.record(body.Stop, time.Now())
		}
	case *driverpb.Command_Measure:
		s.wg.Go(func() { s.emit(drivers.Samples(body.Measure, s.findProbe)) })
	case *driverpb.Command_Flow:
		if e := s.find(body.Flow.GetExecution()); e != nil {
			e.window.Ack(body.Flow.GetBytes())
		}
	}
}

func (s *session) find(id string) *execution {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.running[id]
}

// findProbe is for [drivers.Samples].
func (s *session) findProbe(id string) (drivers.Probe, bool) {
	e := s.find(id)
	if e == nil {
		return nil, false
	}
	if probe := e.probe.Load(); probe != nil {
		return *probe, true
	}
	return nil, true
}

// run runs an execution's work. The result is its Exited, or nil if the execution continues without this
// process. The container is removed only after the client was notified: if this process exits between the two, the
// container still has the result.
func (s *session) run(e *execution, work func(*execution) *driverpb.Exited) {
	s.mu.Lock()
	s.running[e.id] = e
	s.mu.Unlock()
	s.wg.Go(func() {
		exited := work(e)
		s.mu.Lock()
		delete(s.running, e.id)
		s.mu.Unlock()
		if exited == nil {
			return
		}
		exited.Execution = e.id
		imageconfig.ExplainCollecting(exited, e.imageDir)
		switch {
		case e.container == "":
		case e.conf.WritableRoot: // the client removes its upper directory
			s.driver.cleanup(s.clientCtx, e.container)
		default:
			defer s.driver.cleanup(s.clientCtx, e.container)
		}
		s.emit(&driverpb.Event{Body: &driverpb.Event_Exited{Exited: exited}})
	})
}

// emit reports whether the client may have received the event.
func (s *session) emit(ev *driverpb.Event) bool {
	if s.clientCtx.Err() != nil {
		return false
	}
	select {
	case s.events <- ev:
		return true
	case <-s.clientCtx.Done():
		return false
	}
}

func (s *session) sendStarted(e *execution) bool {
	b, err := json.Marshal(recoveryState{BeganMs: e.startTime.UnixMilli(), WritableRoot: e.conf.WritableRoot})
	if err != nil {
		panic("a number cannot be written as JSON: " + err.Error())
	}
	return s.emit(&driverpb.Event{Body: &driverpb.Event_Started{Started: &driverpb.Started{Execution: e.id, State: b}}})
}
