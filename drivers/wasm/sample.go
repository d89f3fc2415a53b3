package wasm

import (
	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/internal/procmem"
	"github.com/sheaf-run/agent/drivers/oomscore"
	"github.com/sheaf-run/agent/drivers/proctree"
)

// findProbe is for [drivers.Samples]. An execution that waits for a worker counts as starting.
func (s *session) findProbe(id string) (drivers.Probe, bool) {
	e := s.find(id)
	if e == nil {
		return nil, false
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.worker == nil {
		return nil, true
	}
	pids, claims := []int{e.worker.cmd.Process.Pid}, e.worker.claims
	return func() (bool, int64) { // limits and reservations are about the guest's memory, without the runtime's
		return proctree.IsBusy(pids), min(new(procmem.Meter).Measure(pids), claims.guestBytes())
	}, true
}

// setOOMOffset gives a worker the score of its next execution.
func (c *workerProcess) setOOMOffset(offset int32) {
	if c.oomOffset == nil || *c.oomOffset != offset {
		_ = oomscore.Set(c.cmd.Process.Pid, offset) // if it has exited, the execution finds that out
		c.oomOffset = new(offset)
	}
}
