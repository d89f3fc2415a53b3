package driverpool

import (
	"time"

	"github.com/sheaf-run/agent/client/driver"
	"github.com/sheaf-run/agent/drivers/driverpb"
)

// Driver is a driver with the loop's state of it.
type Driver struct {
	*driver.Driver

	// HostPaths means that its tasks see the host's file system directly. They get the host's paths, and copies of the inputs, which they
	// may modify.
	HostPaths bool
	// Binds means that it mounts single files of inputs, even with HostPaths.
	Binds bool
	// NoSignals means that its tasks cannot receive signals.
	NoSignals bool

	phase      phase
	lastUsed   time.Time // when it last had work
	endedEarly bool      // its stream ended before the loop knew that it was open
	health     health
	batch      []*driverpb.Command
}

type phase uint8

const (
	closed phase = iota
	opening
	open
	suspending
)

// IsOpen reports whether the driver's process is running and accepts commands.
func (d *Driver) IsOpen() bool { return d.phase == open }

// Queue adds a command to those that [Pool.Flush] sends in one batch.
func (d *Driver) Queue(c *driverpb.Command) { d.batch = append(d.batch, c) }

// flush sends the queued commands. If the driver is not open, it drops them: their executions are lost with the stream on which they
// were started.
func (d *Driver) flush() {
	if len(d.batch) == 0 {
		return
	}
	if d.IsOpen() {
		d.Send(d.batch...)
	}
	clear(d.batch)
	d.batch = d.batch[:0]
}

// Start starts an execution immediately. It may be called off the loop.
func (d *Driver) Start(s *driverpb.Start) {
	d.Send(&driverpb.Command{Body: &driverpb.Command_Start{Start: s}})
}

// Signal sends a signal to an execution, and kills it after the grace period. It may be called off the loop.
func (d *Driver) Signal(id, signal string, grace time.Duration) {
	d.Send(StopCommand(id, signal, grace))
}

// StopCommand returns the command that [Driver.Signal] sends.
func StopCommand(id, signal string, grace time.Duration) *driverpb.Command {
	stop := &driverpb.Stop{Execution: id, Signal: signal, GraceMs: grace.Milliseconds()}
	return &driverpb.Command{Body: &driverpb.Command_Stop{Stop: stop}}
}

// AckLog allows an execution to print that many more bytes. It may be called off the loop.
func (d *Driver) AckLog(id string, bytes int) {
	d.Send(&driverpb.Command{Body: &driverpb.Command_Flow{Flow: &driverpb.Flow{Execution: id, Bytes: int64(bytes)}}})
}
