package executor

import (
	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/executor/driverpool"
	"github.com/sheaf-run/agent/drivers/driverpb"
)

// handleEvent routes a driver's event to the owner of its execution. Events for unknown executions are ignored.
func (e *Executor) handleEvent(ev *driverpb.Event) {
	if e.workers.handleEvent(ev) || e.builder.handleEvent(ev) {
		return
	}
	switch b := ev.GetBody().(type) {
	case *driverpb.Event_Started:
		if len(b.Started.GetState()) > 0 {
			e.loop.Core.Started(b.Started.GetExecution(), b.Started.GetState())
		}
	case *driverpb.Event_Log:
		e.logs.handle(b.Log)
	case *driverpb.Event_Exited:
		e.exits.handle(b.Exited)
	case *driverpb.Event_Samples:
		e.sampler.deliver(e.drivers.Get(b.Samples.GetTag()), b.Samples)
	}
}

// driverHandler implements [driverpool.Handler].
type driverHandler struct{ e *Executor }

func (h driverHandler) Event(ev *driverpb.Event) { h.e.handleEvent(ev) }

func (h driverHandler) Opened(d *driverpool.Driver, err error) { h.e.preparer.driverOpened(d, err) }

func (h driverHandler) Closed(d *driverpool.Driver) {
	h.e.preparer.unprepare(d)
	h.e.builder.driverClosed(d)
	h.e.workers.driverClosed(d)
	h.e.sampler.deliver(d, nil)
}

func (h driverHandler) Reattached(x *execution.Execution) {
	if x.Stop != execution.StopNone {
		h.e.starter.stop(x)
	}
	h.e.logs.markGap(x)
}

func (h driverHandler) Lost(x *execution.Execution, reason string) {
	if x.Phase == execution.Running && !x.Exited && x.Worker == nil { // those of workers end with their process
		h.e.exits.lose(x, reason)
	}
}

func (h driverHandler) Busy(d *driverpool.Driver) bool {
	return h.e.preparer.uses(d) || h.e.workers.uses(d)
}
