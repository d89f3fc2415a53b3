// Package driverpool starts the processes of a node's drivers when they are needed, stops them when they are idle, and checks their
// health. Methods must be called on the loop.
package driverpool

import (
	"context"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/client/driver"
	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/executor/loop"
	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/plugin"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// eventBuffer lets drivers run ahead of the loop by some batches.
	eventBuffer = 4096
	// reopenDelay is the delay before the client retries a driver that could not recover.
	reopenDelay = time.Second
	// idleTimeout is how long the process of an idle driver is kept: longer than the gaps between the jobs of an interactive user.
	idleTimeout = 30 * time.Second
)

// Config configures a Pool.
type Config struct {
	Plugins []plugin.Config
	// InProcess creates the drivers that run in this process, by name.
	InProcess map[string]func() drivers.Driver
	// Sockets has the sockets of the daemons that drivers need, by name.
	Sockets map[string]string
	// Dir has a directory for each driver.
	Dir string
	// KeepIdle keeps the processes of idle drivers after the recovery, as if they had just had work.
	KeepIdle bool
}

// Handler is notified of what happens to drivers and their executions. It is called on the loop.
type Handler interface {
	// Event handles an event of a driver.
	Event(*driverpb.Event)
	// Opened reports that a driver is open, or why it cannot be opened.
	Opened(*Driver, error)
	// Closed reports that the process of a driver has ended, or is about to.
	Closed(*Driver)
	// Reattached reports that an execution has outlived the process of its driver.
	Reattached(*execution.Execution)
	// Lost reports that it has not.
	Lost(x *execution.Execution, reason string)
	// Busy reports whether a driver has work besides the core's executions.
	Busy(*Driver) bool
}

// Pool is the set of a node's drivers.
type Pool struct {
	cfg      Config
	loop     *loop.Loop
	handler  Handler
	events   chan *driverpb.Event
	drivers  map[string]*Driver
	announce func([]sheaf.NodeDriver) // set by Announce
}

// New returns a pool without starting anything.
func New(l *loop.Loop, cfg Config, h Handler) *Pool {
	p := &Pool{cfg: cfg, loop: l, handler: h, events: make(chan *driverpb.Event, eventBuffer), drivers: map[string]*Driver{}}
	for _, c := range cfg.Plugins {
		d := &Driver{}
		d.Driver = driver.New(driver.Config{
			Plugin:      c,
			InProcess:   cfg.InProcess[c.Name],
			StateDir:    filepath.Join(cfg.Dir, c.Name),
			Events:      p.events,
			Logger:      l.Log,
			OnStreamEnd: func(end driver.StreamEnd) { l.Post(func() { p.streamEnded(d, end.Err) }) },
		})
		p.drivers[c.Name] = d
	}
	return p
}

// Run supervises the drivers until ctx is done. It runs off the loop.
func (p *Pool) Run(ctx context.Context) error {
	var group errgroup.Group
	for _, d := range p.drivers {
		group.Go(func() error { return d.Run(ctx) })
	}
	return group.Wait()
}

// Events has the events of all drivers. The loop must receive them.
func (p *Pool) Events() <-chan *driverpb.Event { return p.events }

// Get returns a driver, or nil if the node has none of that name.
func (p *Pool) Get(name string) *Driver { return p.drivers[name] }

// Flush sends the queued commands of all drivers.
func (p *Pool) Flush() {
	for _, d := range p.drivers {
		d.flush()
	}
}

// Kill kills the process of an unresponsive driver, which is then handled like a crash.
func (p *Pool) Kill(d *Driver) {
	if d.IsOpen() {
		p.loop.Go(d.Driver.Kill)
	}
}

// Use keeps a driver from being suspended for a while, and opens it if necessary.
func (p *Pool) Use(d *Driver) {
	d.lastUsed = p.loop.Now
	p.open(d)
}

// Tick suspends idle drivers, and checks the health of the others if that is due.
func (p *Pool) Tick() {
	for _, d := range p.drivers {
		p.suspendIfIdle(d)
		p.checkHealth(d)
	}
}

// running returns the executions of a driver that are running.
func (p *Pool) running(d *Driver) (list []*execution.Execution) {
	for x := range p.loop.Core.Executions {
		if x.Phase == execution.Running && x.Run.Driver == d.Name {
			list = append(list, x)
		}
	}
	return list
}

// open starts the process of a driver, and recovers the executions that have outlived the previous one.
func (p *Pool) open(d *Driver) {
	switch d.phase {
	case opening, open:
		return
	case suspending:
		d.phase = opening // suspend opens it when the old process is gone
		return
	}
	d.phase = opening
	running := p.running(d)
	var known []*driverpb.Known
	for _, x := range running {
		if x.Recoverable() {
			known = append(known, &driverpb.Known{Execution: x.ID, State: x.State})
		}
	}
	p.loop.Go(func() {
		found, err := d.Recover(p.loop.Context(), known)
		p.loop.Post(func() {
			if err != nil {
				p.openFailed(d, running, len(known) > 0, err)
			} else {
				p.opened(d, running, found)
			}
		})
	})
}

// openFailed retries if some executions may still be running. Until the driver has checked, those must not be reported as lost.
func (p *Pool) openFailed(d *Driver, running []*execution.Execution, recoverable bool, err error) {
	d.phase = closed
	if !p.loop.Stopping() {
		p.loop.Log.Warn("driver cannot be opened", "driver", d.Name, "error", err)
	}
	retry := recoverable && !p.loop.Stopping()
	for _, x := range running {
		if !retry || !x.Recoverable() {
			p.handler.Lost(x, err.Error())
		}
	}
	if retry {
		p.loop.After(reopenDelay, func() { p.open(d) })
		return
	}
	p.handler.Opened(d, err)
}

// opened compares the executions that were running with those that the new process has found.
func (p *Pool) opened(d *Driver, running []*execution.Execution, found []string) {
	d.phase, d.lastUsed = open, p.loop.Now
	for _, x := range running {
		if !slices.Contains(found, x.ID) {
			p.handler.Lost(x, "its driver's process ended while it ran")
		}
	}
	for _, id := range found {
		if x := p.loop.Core.Find(id); x != nil {
			p.handler.Reattached(x)
		}
	}
	d.flush()
	p.handler.Opened(d, nil)
	if d.endedEarly {
		d.endedEarly = false
		p.streamEnded(d, nil)
	}
}

// streamEnded handles the end of a driver's stream. All events of the stream are already in the channel, and are handled first.
func (p *Pool) streamEnded(d *Driver, err error) {
	for len(p.events) > 0 {
		p.handler.Event(<-p.events)
	}
	switch d.phase {
	case suspending, closed:
		return
	case opening:
		d.endedEarly = true
		return
	}
	d.phase = closed
	p.handler.Closed(d)
	if p.loop.Stopping() {
		return
	}
	p.loop.Log.Warn("driver's stream ended", "driver", d.Name, "error", err)
	if len(p.running(d)) > 0 {
		p.open(d)
	}
}

func (p *Pool) suspendIfIdle(d *Driver) {
	switch {
	case !d.IsOpen():
	case p.busy(d):
		d.lastUsed = p.loop.Now
	case p.loop.Now.Sub(d.lastUsed) >= idleTimeout:
		p.suspend(d)
	}
}

func (p *Pool) busy(d *Driver) bool {
	for x := range p.loop.Core.Executions {
		if x.Run.Driver == d.Name {
			return true
		}
	}
	return p.handler.Busy(d)
}

// suspend stops the process of a driver.
func (p *Pool) suspend(d *Driver) {
	d.phase = suspending
	p.handler.Closed(d)
	p.loop.Go(func() {
		d.Rest()
		p.loop.Post(func() {
			needed := d.phase == opening
			d.phase = closed
			if needed {
				p.open(d)
			}
		})
	})
}
