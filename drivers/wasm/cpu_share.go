package wasm

import (
	"errors"
	"log/slog"
	"strconv"
	"sync"
	"time"

	"github.com/sheaf-run/agent/drivers/cgroup"
)

// cgroupManager creates cgroups for long executions, so that they share the CPUs by their cpu. Short ones need none,
// and the kernel takes longer to switch between groups.
type cgroupManager struct {
	mu          sync.Mutex
	area        *cgroup.Area // nil while there are no groups
	used        int
	lastID      int
	unavailable bool // this process cannot create groups
}

// create creates a group; nil if it cannot.
func (s *cgroupManager) create(stateDir string) *cgroup.Group {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unavailable {
		return nil
	}
	if s.area == nil {
		var err error
		if s.area, err = cgroupArea(stateDir); err != nil {
			s.unavailable = true
			return nil
		}
	}
	s.lastID++
	g, err := s.area.Group(strconv.Itoa(s.lastID))
	if err != nil {
		warnNoCPUShare(err)
		return nil
	}
	s.used++
	return g
}

// remove removes a group. With the last one it removes the area, so that a stopped driver leaves nothing.
func (s *cgroupManager) remove(g *cgroup.Group) {
	s.mu.Lock()
	defer s.mu.Unlock()
	err := g.Remove()
	s.used--
	if s.used == 0 {
		err = errors.Join(err, s.area.Remove())
		s.area = nil
	}
	if err != nil {
		slog.Warn("cgroup not removed", "error", err)
	}
}

func warnNoCPUShare(err error) {
	slog.Warn("module runs without its CPU share", "error", err)
}

func cgroupArea(stateDir string) (*cgroup.Area, error) {
	tree, err := cgroup.Find()
	if err != nil {
		return nil, err
	}
	return tree.Area(cgroup.Owner(Name, stateDir))
}

// removeStaleCgroups removes the groups that a killed driver left.
func removeStaleCgroups(stateDir string) {
	area, err := cgroupArea(stateDir)
	if err != nil {
		return // it had none either
	}
	if _, err = area.KillAll(); err == nil {
		err = area.Remove()
	}
	if err != nil {
		slog.Warn("cgroups of an earlier agent not removed", "error", err)
	}
}

// cpuShare is an execution's share of the CPUs.
type cpuShare struct {
	groups *cgroupManager
	pid    int // of its worker
	timer  *time.Timer

	mu       sync.Mutex
	group    *cgroup.Group // nil before longAfter
	released bool
}

// startCPUShare gives an execution its share if it takes long. The caller must release the share.
func (s *spawner) startCPUShare(pid int, mhz int64) *cpuShare {
	h := &cpuShare{groups: &s.groups, pid: pid}
	h.timer = time.AfterFunc(longAfter, func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		if h.released {
			return
		}
		line := s.commandLine("")
		h.group = h.groups.create(line[len(line)-1])
		if h.group == nil {
			return
		}
		if err := errors.Join(h.group.Limit(cgroup.Limits{CPUMHz: mhz}), h.group.Add(pid)); err != nil {
			warnNoCPUShare(err)
		}
	})
	return h
}

// release takes the worker out of the execution's group, and removes the group.
func (h *cpuShare) release() {
	if h.timer.Stop() {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.released = true
	if h.group != nil {
		_ = h.group.Release(h.pid) // fails if the worker has exited
		h.groups.remove(h.group)
	}
}
