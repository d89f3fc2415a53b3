package wasm

import (
	"bytes"
	"context"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
)

// session is one Execute call.
type session struct {
	ctx    context.Context
	driver *Driver
	events chan<- *driverpb.Event

	config []byte   // of the last Start, which most share
	args   []string // by that config

	mu      sync.Mutex
	running map[string]*execution // from Start until just before its Exited
	pending sync.WaitGroup        // executions whose Exited is still to be sent, and replies
}

func newSession(ctx context.Context, d *Driver, events chan<- *driverpb.Event) *session {
	return &session{ctx: ctx, driver: d, events: events, running: map[string]*execution{}}
}

// run handles commands. At the end it kills the running executions and waits until their ends are reported.
func (s *session) run(commands <-chan *driverpb.Command) error {
	defer s.stopAll()
	for {
		select {
		case <-s.ctx.Done():
			return s.ctx.Err()
		case c, ok := <-commands:
			if !ok {
				return nil
			}
			s.handleCommand(c)
		}
	}
}

func (s *session) handleCommand(c *driverpb.Command) {
	switch body := c.Body.(type) {
	case *driverpb.Command_Start:
		s.start(body.Start)
	case *driverpb.Command_Stop:
		if e := s.find(body.Stop.Execution); e != nil {
			e.stop(time.Duration(body.Stop.GraceMs) * time.Millisecond)
		}
	case *driverpb.Command_Measure:
		s.pending.Go(func() { s.emit(drivers.Samples(body.Measure, s.findProbe)) })
	case *driverpb.Command_Flow:
		if e := s.find(body.Flow.Execution); e != nil {
			e.window.Ack(body.Flow.Bytes)
		}
	}
}

func (s *session) find(id string) *execution {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.running[id]
}

func (s *session) start(start *driverpb.Start) {
	e := &execution{id: start.Execution, session: s, cpuMHz: start.CpuMhz, oomOffset: start.OomOffset,
		run: runMessage{memory: memoryLimit(start.MemoryBytes), disk: uint64(max(start.DiskBytes, 0)), env: start.Env}}
	s.mu.Lock()
	if s.running[e.id] != nil {
		// The running execution has the only Exited of this name.
		s.mu.Unlock()
		return
	}
	s.running[e.id] = e
	s.pending.Add(1)
	s.mu.Unlock()

	args, err := s.guestArgs(start.ConfigJson)
	if err != nil {
		e.rejectAsync(err)
		return
	}
	ref, ok := s.driver.modules.get(start.Handle)
	if !ok {
		e.rejectAsync(errUnknownHandle)
		return
	}
	e.run.module, e.run.args = ref, args
	dir, mounts, err := drivers.CutWorkingDir(start.Mounts)
	if err != nil {
		e.rejectAsync(err)
		return
	}
	for _, m := range mounts {
		e.run.mounts = append(e.run.mounts, mount{source: m.Source, target: m.Target, readOnly: m.ReadOnly, noSymlinks: m.NoSymlinks})
	}
	if dir.Output != "" { // a guest's working directory is the root
		e.run.mounts = append(e.run.mounts, mount{source: dir.Output, target: "/"})
	}
	e.requiredMounts = append(slices.Clip(e.run.mounts), mount{source: filepath.Dir(ref.dir), readOnly: true})
	for _, m := range dir.Files {
		if sub := path.Dir(m.Target); sub != "." && dir.Output != "" { // the guest may write next to the file
			if err := os.MkdirAll(filepath.Join(dir.Output, sub), 0o755); err != nil {
				e.rejectAsync(err)
				return
			}
		}
		e.run.mounts = append(e.run.mounts, mount{source: m.Source, target: "/" + m.Target, readOnly: true})
		e.requiredMounts = append(e.requiredMounts, mount{source: filepath.Dir(m.Source), readOnly: true}) // its directory is opened
	}
	s.driver.pool.submit(e)
}

// guestArgs returns a guest's arguments. The caller must not change them.
func (s *session) guestArgs(raw []byte) ([]string, error) {
	if s.args == nil || !bytes.Equal(raw, s.config) {
		config, err := parseConfig(raw)
		if err != nil {
			return nil, err
		}
		s.config, s.args = raw, config.argv()
	}
	return s.args, nil
}

// memoryLimit returns a guest's limit in bytes: the requested one, at most what WebAssembly can address.
func memoryLimit(bytes int64) uint64 {
	if bytes <= 0 {
		return addressSpace
	}
	return min(uint64(bytes), addressSpace)
}

// emit sends an event unless the stream has ended.
func (s *session) emit(ev *driverpb.Event) {
	select {
	case s.events <- ev:
	case <-s.ctx.Done():
	}
}

// remove frees the execution's name, before its Exited is sent.
func (s *session) remove(e *execution) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.running, e.id)
}

func (s *session) stopAll() {
	s.mu.Lock()
	all := slices.Collect(maps.Values(s.running))
	s.mu.Unlock()
	for _, e := range all {
		e.stop(0)
	}
	s.pending.Wait()
}
