package wasm

import (
	"time"

	"github.com/sheaf-run/agent/drivers/driverpb"
)

// noExitCode is the exit code of an execution without one.
const noExitCode = -1

// rejectedExit returns the Exited of an execution that did not start.
func (e *execution) rejectedExit(err error) *driverpb.Exited {
	return &driverpb.Exited{ExitCode: noExitCode, NotStarted: true, Error: err.Error()}
}

// killedExit returns the Exited of an execution that was stopped before it started.
func (e *execution) killedExit() *driverpb.Exited {
	return &driverpb.Exited{ExitCode: noExitCode, Signal: "SIGKILL"}
}

// reportedExit returns the Exited for a worker's report.
func (e *execution) reportedExit(end exitMessage) *driverpb.Exited {
	x := &driverpb.Exited{
		ExitCode: int32(end.code), NotStarted: end.notStarted, OutOfMemory: end.outOfMem, Error: end.message,
		CpuMs: int64(end.cpuNs) / int64(time.Millisecond), PeakMemoryBytes: int64(end.peak),
		StartedUnixMs: int64(end.startedMs), DurationMs: int64(end.wallNs) / int64(time.Millisecond),
	}
	if end.trapped {
		x.Signal = "trap"
	}
	return x
}

// crashedExit returns the Exited of an execution whose worker died. The caller has already waited for the worker.
func (e *execution) crashedExit(c *workerProcess, stopped bool) *driverpb.Exited {
	state := c.cmd.ProcessState
	x := &driverpb.Exited{
		ExitCode: noExitCode, Signal: "SIGKILL",
		CpuMs:         max(0, int64(state.UserTime()+state.SystemTime())-int64(c.cpuNs)) / int64(time.Millisecond),
		StartedUnixMs: e.startTime.UnixMilli(), DurationMs: time.Since(e.startTime).Milliseconds(),
		PeakMemoryBytes: int64(e.peak),
	}
	if stopped {
		return x
	}
	d := c.exitInfo()
	if d.signal != "" {
		x.Signal = d.signal
	}
	x.OutOfMemory, x.Error = d.outOfMem, d.message
	return x
}
