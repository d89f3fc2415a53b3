package exec

import (
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/internal/procmem"
	"github.com/sheaf-run/agent/drivers/oomscore"
	"github.com/sheaf-run/agent/drivers/proctree"
)

// sampler measures the memory of an execution on machines without cgroups, and kills it over its limit. It also raises the OOM scores of
// the processes that it finds, so programs that end before the first sample do not pay for that.
type sampler struct {
	execution *execution
	orphans   *orphanReaper // may be nil
	pid       int

	mu     sync.Mutex
	timer  *time.Timer // nil once stopped
	raised []int       // the processes of the last sample
	meter  procmem.Meter
}

// startSampler starts a sampler. A limit of 0 is none.
func startSampler(e *execution, orphans *orphanReaper, pid int, limit int64) *sampler {
	s := &sampler{execution: e, orphans: orphans, pid: pid, meter: procmem.Meter{Limit: limit}}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.timer = time.AfterFunc(procmem.FirstInterval, s.sample)
	return s
}

// stop returns the highest sample, and whether the execution was killed for it.
func (s *sampler) stop() (peak int64, exceeded bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.timer.Stop()
	s.timer = nil
	return s.meter.Peak, s.meter.Exceeded
}

func (s *sampler) sample() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.timer == nil {
		return
	}
	next := s.meter.Sample(s.listAndRaise)
	if s.meter.Exceeded {
		s.execution.sendSignal(syscall.SIGKILL)
		return
	}
	s.timer.Reset(next)
}

// listAndRaise returns the execution's processes, and raises the OOM scores of the new ones.
func (s *sampler) listAndRaise() []int {
	pids := listProcesses(s.orphans, s.pid)
	for _, pid := range pids {
		if !slices.Contains(s.raised, pid) {
			_ = oomscore.Set(pid, s.execution.start.GetOomOffset()) // fails if it has exited
		}
	}
	s.raised = slices.Clone(pids)
	return pids
}

// listProcesses returns the processes of a program without a cgroup. orphans may be nil.
func listProcesses(orphans *orphanReaper, pid int) []int {
	pids := proctree.List(pid)
	for _, orphan := range orphans.inSession(pid) {
		pids = append(pids, proctree.List(orphan)...)
	}
	return pids
}

// newProbe returns the probe of a program that the slot has started.
func (t *slot) newProbe(c *child) drivers.Probe {
	switch {
	case c.command != nil && c.command.Probe != nil:
		return c.command.Probe
	case t.group != nil:
		return t.group.Sample
	}
	var mu sync.Mutex
	var meter procmem.Meter
	orphans, pid := t.orphans, c.pid
	return func() (bool, int64) {
		mu.Lock()
		defer mu.Unlock()
		pids := listProcesses(orphans, pid)
		return proctree.IsBusy(pids), meter.Measure(pids)
	}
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
