package wasm

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/drivers/cgroup"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/drivertest"
	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// fixture is a driver with an open session.
type fixture struct {
	t      testing.TB
	driver *Driver
	*drivertest.Session
	state string
	n     int
}

func newFixture(t testing.TB, o Options) *fixture {
	state := newState(t) // first, so that it is removed after the driver has stopped writing to it
	d := newDriver(t, o)
	return &fixture{t: t, driver: d, Session: drivertest.Open(t, d), state: state}
}

// start prepares a module and returns a Start for it.
func (s *fixture) start(code []byte, args ...string) *driverpb.Start {
	s.t.Helper()
	module := writeFile(s.t, "module.wasm", code)
	p, err := prepare(s.t, s.driver, s.state, module)
	if err != nil {
		s.t.Fatal(err)
	}
	return s.cloneStart(&driverpb.Start{Handle: p.Handle, ConfigJson: moduleConfig(s.t, module, args...), MemoryBytes: 32 << 20})
}

// cloneStart returns the same Start for another execution.
func (s *fixture) cloneStart(start *driverpb.Start) *driverpb.Start {
	s.n++
	return &driverpb.Start{
		Execution: fmt.Sprintf("run.%d.1", s.n), Handle: start.Handle, ConfigJson: start.ConfigJson,
		MemoryBytes: start.MemoryBytes, DiskBytes: start.DiskBytes, Env: start.Env, Mounts: start.Mounts,
	}
}

func TestExitStatus(t *testing.T) {
	s := newFixture(t, Options{})
	deep := s.start(recurseModule)
	for name, c := range map[string]struct {
		start *driverpb.Start
		ok    func(*driverpb.Exited) bool
	}{
		"a return is success": {s.start(noopModule), func(x *driverpb.Exited) bool {
			return x.ExitCode == 0 && x.Signal == "" && x.Error == "" && x.PeakMemoryBytes == wasmPage
		}},
		"proc_exit": {s.start(exitModule), func(x *driverpb.Exited) bool { return x.ExitCode == 7 && x.Signal == "" && x.Error == "" }},
		"a large code is no success": {s.start(guest{exit: true, body: []byte{0x41, 0x80, 2, 0x10, 0}}.bytes()),
			func(x *driverpb.Exited) bool {
				return x.ExitCode == 255
			}},
		"a trap": {s.start(trapModule), func(x *driverpb.Exited) bool {
			return x.ExitCode == -1 && x.Signal == "trap" && strings.Contains(x.Error, "unreachable") && !x.OutOfMemory
		}},
		"memory that cannot grow": {s.start(growModule), func(x *driverpb.Exited) bool {
			return x.Signal == "trap" && x.OutOfMemory && x.PeakMemoryBytes > 30<<20 && x.PeakMemoryBytes <= 32<<20
		}},
		"endless recursion": {deep, func(x *driverpb.Exited) bool {
			return x.ExitCode == -1 && x.Signal != "" && x.Error != ""
		}},
		"an unknown handle": {&driverpb.Start{Execution: "a", Handle: "none", ConfigJson: deep.ConfigJson}, func(x *driverpb.Exited) bool {
			return x.NotStarted && strings.Contains(x.Error, "not prepared")
		}},
		"a mount of nothing": {&driverpb.Start{Execution: "b", Handle: deep.Handle, ConfigJson: deep.ConfigJson, Mounts: []*driverpb.Mount{
			{Source: s.state + "/none", Target: "/in"},
		}}, func(x *driverpb.Exited) bool { return x.NotStarted && strings.Contains(x.Error, "/none") }},
		"a NUL in an argument": {s.start(noopModule, "a\x00b"), func(x *driverpb.Exited) bool {
			return x.NotStarted && strings.Contains(x.Error, "NUL")
		}},
		"a frame over its bound": {s.start(noopModule, strings.Repeat("x", maxFrame)), func(x *driverpb.Exited) bool {
			return x.NotStarted && strings.Contains(x.Error, "limit 4194304")
		}},
	} {
		if x := s.Run(c.start).Exited; !c.ok(x) {
			t.Errorf("%s: got unexpected exit %v", name, x)
		}
	}
}

func TestStop(t *testing.T) {
	s := newFixture(t, Options{Lanes: 2})
	loop, other := s.start(loopModule), s.start(printModule)
	s.Start(loop)
	s.Start(other)
	s.Printed(other.Execution, "\x00\x00")
	s.Stop(loop.Execution, "SIGTERM", 10*time.Millisecond)
	if x := s.Wait(loop.Execution).Exited; x.Signal != "SIGKILL" || x.ExitCode != -1 || x.OutOfMemory || x.NotStarted {
		t.Errorf("loop: got %v, want SIGKILL", x)
	}
	if x := s.Run(s.start(exitModule)).Exited; x.ExitCode != 7 {
		t.Errorf("after a kill: got %v, want exit code 7", x)
	}
	s.Stop(other.Execution, "", 0)
	if x := s.Wait(other.Execution).Exited; x.Signal != "SIGKILL" {
		t.Errorf("printer: got %v, want SIGKILL", x)
	}
	// An unused grace costs the worker nothing.
	done := s.start(noopModule)
	s.Start(done)
	s.Stop(done.Execution, "", time.Hour)
	s.Wait(done.Execution)
}

// A worker that dies ends only its own execution.
func TestWorkerDies(t *testing.T) {
	s := newFixture(t, Options{Lanes: 1})
	start := s.start(printModule)
	s.Start(start)
	s.Printed(start.Execution, "\x00")
	s.driver.pool.mu.Lock()
	for c := range s.driver.pool.busy {
		c.kill()
	}
	s.driver.pool.mu.Unlock()
	if x := s.Wait(start.Execution).Exited; x.Signal != "SIGKILL" || x.Error == "" || x.NotStarted {
		t.Errorf("exited = %v, want SIGKILL and an error", x)
	}

	// The driver notices the death of an idle worker before it runs anything on it.
	s.Run(s.start(noopModule))
	s.driver.pool.mu.Lock()
	for _, c := range s.driver.pool.idle {
		c.kill()
		<-c.output.done
	}
	s.driver.pool.mu.Unlock()
	if x := s.Run(s.start(exitModule)).Exited; x.ExitCode != 7 {
		t.Errorf("after an idle worker died: got %v, want exit code 7", x)
	}
}

// Waiting executions get workers of their own; short ones share a few.
func TestWorkersScaleOnDemand(t *testing.T) {
	s := newFixture(t, Options{Lanes: 2})
	s.driver.pool.slowAfter = time.Hour // a busy machine may delay a short one for long
	short := s.start(noopModule)
	for range 200 {
		s.Start(s.cloneStart(short))
	}
	for i := range 200 {
		s.Wait(fmt.Sprintf("run.%d.1", i+2))
	}
	s.driver.pool.mu.Lock()
	if live := s.driver.pool.live; live > 2 {
		t.Errorf("%d workers for short executions, want 2 at most", live)
	}
	s.driver.pool.mu.Unlock()
	s = newFixture(t, Options{Lanes: 2})
	sleep := s.start(goModule(t), "sleep", "3600")
	var ids []string
	for range 6 {
		start := s.cloneStart(sleep)
		ids = append(ids, start.Execution)
		s.Start(start)
	}
	for _, id := range ids {
		s.Printed(id, "ready")
	}
	for _, id := range ids {
		s.Stop(id, "", 0)
		s.Wait(id)
	}
}

func TestIdleWorkersEnd(t *testing.T) {
	s := newFixture(t, Options{Lanes: 2, IdleAfter: 20 * time.Millisecond})
	short := s.start(noopModule)
	for range 50 {
		s.Start(s.cloneStart(short))
	}
	for i := range 50 {
		s.Wait(fmt.Sprintf("run.%d.1", i+2))
	}
	waitFor(t, "all workers ended", func() bool {
		s.driver.pool.mu.Lock()
		defer s.driver.pool.mu.Unlock()
		return s.driver.pool.live == 0
	})
	if x := s.Run(s.start(exitModule)).Exited; x.ExitCode != 7 {
		t.Errorf("got %v, want exit code 7", x)
	}
}

// waitFor waits until is returns true. It polls because other processes change the state.
// Long executions share the CPUs by their cpu, like those of other drivers.
func TestCPUShareOfLongExecutions(t *testing.T) {
	needs.Root(t)
	if err := cgroup.Settle(); err != nil {
		t.Fatal(err)
	}
	s := newFixture(t, Options{})
	endless := s.start(loopModule)
	missing := map[string]bool{}
	for _, mhz := range []int64{1000, 4000} {
		start := s.cloneStart(endless)
		start.CpuMhz = mhz
		s.Start(start)
		missing[fmt.Sprintf("shares %d", cgroup.Shares(mhz))] = true
	}
	if tree, err := cgroup.Find(); err != nil {
		t.Fatal(err)
	} else if tree.Version() == 2 {
		missing = map[string]bool{fmt.Sprintf("weight %d", cgroup.Weight(1000)): true, fmt.Sprintf("weight %d", cgroup.Weight(4000)): true}
	}
	waitFor(t, "both have their shares", func() bool {
		s.driver.pool.mu.Lock()
		defer s.driver.pool.mu.Unlock()
		for c := range s.driver.pool.busy {
			delete(missing, readCPUShare(t, c.cmd.Process.Pid))
		}
		return len(missing) == 0
	})
}

// readCPUShare returns the CPU shares or the CPU weight of a process's group.
func readCPUShare(t *testing.T, pid int) string {
	t.Helper()
	groups, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(groups)) {
		line = strings.TrimSpace(line)
		if _, path, ok := strings.Cut(line, ":cpu:"); ok {
			shares, _ := os.ReadFile("/sys/fs/cgroup/cpu" + path + "/cpu.shares")
			return "shares " + strings.TrimSpace(string(shares))
		}
		if _, path, ok := strings.Cut(line, "0::"); ok {
			if weight, err := os.ReadFile("/sys/fs/cgroup" + path + "/cpu.weight"); err == nil {
				return "weight " + strings.TrimSpace(string(weight))
			}
		}
	}
	return ""
}

func waitFor(t testing.TB, desc string, cond func() bool) {
	t.Helper()
	deadline := time.After(time.Minute)
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for !cond() {
		select {
		case <-tick.C:
		case <-deadline:
			inconclusive.Fatalf(t, "timed out after a minute: %s", desc)
		}
	}
}

// TestWorkerCannotStart: the driver crashed instead of returning the error.
func TestWorkerCannotStart(t *testing.T) {
	d := newDriver(t, Options{Worker: []string{"/missing"}})
	_, err := prepare(t, d, newState(t), writeFile(t, "module.wasm", []byte("\x00asm\x01\x00\x00\x00")))
	if err == nil || !strings.Contains(err.Error(), "start wasm worker") {
		t.Errorf("got %v, want an error about the worker", err)
	}
}
