package exec

import (
	"crypto/rand"
	"fmt"
	"log/slog"
	"os"
	osexec "os/exec"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/cgroup"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/mount"
	"github.com/sheaf-run/agent/drivers/oomscore"
	"github.com/sheaf-run/agent/drivers/proctree"
)

// A resident's own processes get this much on top of the limits of its tasks.
const residentMemory, residentPids = 24 << 20, 32

// Resident is the command of a [Runtime] that outlives executions, and runs one after another. It must end by itself with the driver.
type Resident struct {
	// Ended is closed when the command has exited, and Result is valid.
	Ended  chan struct{}
	Result *driverpb.Exited

	process *os.Process
	group   *cgroup.Group // nil without cgroups

	mu     sync.Mutex
	events cgroup.Events // that were reported
	total  cgroup.Events // once the group is gone
}

// StartResident starts a command with the limits of an execution. It calls the command's Finish in any case.
func (d *Driver) StartResident(command *Command, start *driverpb.Start) (*Resident, error) {
	r := &Resident{Ended: make(chan struct{}), Result: &driverpb.Exited{ExitCode: -1}}
	cmd := &osexec.Cmd{Path: command.Argv[0], Args: command.Argv, Env: command.Env, Dir: "/",
		SysProcAttr: &syscall.SysProcAttr{Setsid: true}}
	var wait func() error
	err := r.createGroup(d, start)
	if err == nil {
		mount.OffMainThread(func() { wait, err = r.start(cmd, command.Files) }) // the caller's thread may be in another group
	}
	if err != nil {
		r.removeGroup()
		command.Finish(&driverpb.Exited{NotStarted: true})
		return nil, fmt.Errorf("start %s: %w", command.Argv[0], err)
	}
	r.process = cmd.Process
	_ = oomscore.Set(r.process.Pid, start.GetOomOffset()) // fails if it has exited
	go func() {
		defer close(r.Ended)
		_ = wait() // its state says more
		if cmd.ProcessState != nil {
			r.Result.ExitCode = int32(cmd.ProcessState.ExitCode())
			if status := cmd.ProcessState.Sys().(syscall.WaitStatus); status.Signaled() {
				r.Result.Signal = drivers.SignalName(status.Signal())
			}
		}
		r.removeGroup()
		command.Finish(r.Result)
	}()
	return r, nil
}

func (r *Resident) createGroup(d *Driver, start *driverpb.Start) (err error) {
	area, noCgroups := d.cgroups()
	if noCgroups != nil {
		return nil //nolint:nilerr // its tasks have no limits then, like others
	}
	if r.group, err = area.Group("resident-" + rand.Text()); err != nil {
		return err
	}
	limits := cgroup.Limits{CPUMHz: start.GetCpuMhz()}
	if start.GetMemoryBytes() > 0 {
		limits.Memory = start.GetMemoryBytes() + residentMemory
	}
	if start.GetPids() > 0 {
		limits.Pids = start.GetPids() + residentPids
	}
	return r.group.Limit(limits)
}

func (r *Resident) start(cmd *osexec.Cmd, fds []uintptr) (wait func() error, err error) {
	files := make([]*os.File, len(fds))
	for i, fd := range fds {
		own, err := unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0)
		if err != nil {
			return nil, err
		}
		files[i] = os.NewFile(uintptr(own), "")
		defer files[i].Close()
	}
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = files[0], files[1], files[2], files[3:]
	if r.group != nil {
		if err := r.group.Enter(); err != nil {
			return nil, err
		}
		defer func() { _ = r.group.Leave() }() // the thread exits anyway
		r.group.Attach(cmd.SysProcAttr)
	}
	return proctree.StartHelper(cmd)
}

func (r *Resident) removeGroup() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.group == nil {
		return
	}
	r.group.Kill()
	r.total = r.group.Events()
	if err := r.group.Remove(); err != nil {
		slog.Warn("cgroup not removed", "error", err)
	}
	r.group = nil
}

// Kill kills the command alone.
func (r *Resident) Kill() { _ = r.process.Kill() } // it may have exited

// AddLimits notes in the result of a task which limits it has met.
func (r *Resident) AddLimits(x *driverpb.Exited) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.group != nil {
		r.total = r.group.Events()
	}
	x.OutOfMemory = x.GetOutOfMemory() || r.total.OOMKills > r.events.OOMKills
	x.OutOfPids = x.GetExitCode() != 0 && r.total.PidsMax > r.events.PidsMax
	r.events = r.total
}
