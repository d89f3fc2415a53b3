package exec

import (
	"slices"
	"sync"
	"syscall"
	"time"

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
	pids := proctree.List(s.pid)
	for _, orphan := range s.orphans.inSession(s.pid) {
		pids = append(pids, proctree.List(orphan)...)
	}
	for _, pid := range pids {
		if !slices.Contains(s.raised, pid) {
			_ = oomscore.Raise(pid) // fails if it has exited
		}
	}
	s.raised = slices.Clone(pids)
	return pids
}
