package executor

import (
	"path"
	"path/filepath"
	"slices"
	"time"

	"github.com/sheaf-run/agent/client/devices"
	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/executor/driverpool"
	"github.com/sheaf-run/agent/client/executor/loop"
	"github.com/sheaf-run/agent/client/sandbox"
	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/shareddir"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/workdir"
)

// starter builds the commands that start and stop executions.
type starter struct {
	cfg     *Config
	loop    *loop.Loop
	logs    *taskLogs
	workers *workerPool

	devices *devices.Inventory
}

func (s *starter) setDevices(v *devices.Inventory) {
	s.devices = v
	s.loop.Core.SetDevices(v.Healthy())
}

// startCommand holds the three objects of a Start in one allocation.
type startCommand struct {
	command driverpb.Command
	body    driverpb.Command_Start
	start   driverpb.Start
}

// start queues the command that starts x, or gives x to its worker.
func (s *starter) start(x *execution.Execution) {
	d := runState(x.Run)
	if !d.driver.IsOpen() {
		s.loop.Core.Lost(x, "its driver's process ended before it started", s.loop.Now)
		return
	}
	if x.Worker != nil {
		s.workers.slot(x).space.Bind(findSpace(x), sandbox.NeedsShellDir(runState(x.Run).job))
	}
	if t := findTask(x); t != nil && t.restored.lost != "" {
		s.logs.note(x, "[… starting without a checkpoint: "+t.restored.lost+" …]\n")
	}
	c := &startCommand{}
	if err := s.describe(x, &c.start); err != nil {
		s.loop.Core.Lost(x, err.Error()+" before it started", s.loop.Now)
		return
	}
	if x.Worker != nil {
		s.workers.start(x, &c.start)
		return
	}
	c.body.Start = &c.start
	c.command.Body = &c.body
	d.driver.Queue(&c.command)
}

// backgroundTimeout is how long a task without await_background waits for its background processes. A writer behind a pipe needs less.
const backgroundTimeout = time.Minute

// describe fills in the command that starts x.
func (s *starter) describe(x *execution.Execution, start *driverpb.Start) (err error) {
	d := runState(x.Run)
	t := &d.job.Task
	start.Execution, start.Handle, start.Share, start.User = x.ID, d.handle, d.poolKey, d.user
	start.Administrator = d.job.Administrator
	index := x.Partition
	if x.Kind == wire.Kind_KIND_REDUCE {
		index = 0 // the only one
	}
	item := executionItem(x)
	item.Slot = x.Run.TakeSlot(x)
	start.ConfigJson, start.Env = d.task.Expand(index, visibleAttempt(x), x.ID, item)
	start.Env = d.secrets.set.Env(start.Env)
	if len(t.Secrets) > 0 && t.Driver == "containerd" && s.cfg.IsTemporary && start.Share == "" {
		start.Share = x.ID // a supervisor gets the variables over a socket, and containerd would store them
	}
	if space := findSpace(x); space != nil {
		s.mountSpace(start, d, space)
		s.mountShellDir(start, x, space)
		if start.Share != "" {
			space.MarkExclusive(start.Mounts)
		}
	}
	addMounts(start, d.files...)
	if d.environment != nil {
		d.environment.Apply(start, s.cfg.SetupHost.TaskPath)
	}
	limits := d.limits
	start.CpuMhz, start.MemoryBytes, start.Pids = int64(limits.CPU), int64(limits.Memory), int64(limits.Pids)
	start.DiskBytes, start.Network, start.OomOffset = int64(limits.Disk), t.Network, limits.oomOffset
	start.SampleMemory = limits.Memory > 0 && (samplesMemory(t) || s.cfg.IsLocal && !t.Resources.IsUnstated("memory"))
	start.AwaitBackground = t.AwaitBackground || isShellCommand(t)
	if t.AwaitBriefly && !start.AwaitBackground {
		start.AwaitBackground, start.BackgroundTimeoutMs = true, backgroundTimeout.Milliseconds()
	}
	start.Tracing = d.tracing.request(x, s.cfg.Dir)
	if len(x.Devices) > 0 {
		start.Share = "" // an idle sandbox would keep the devices
		start.Devices, err = s.devices.Edits(x.Devices)
	}
	return err
}

// mountSpace gives a task its directories and the files of its secrets.
func (s *starter) mountSpace(start *driverpb.Start, d *runData, space *sandbox.Space) {
	start.Mounts, start.WorkDir, start.Stdin = space.Mounts, space.Scratch, space.Stdin
	addMounts(start, d.secrets.mounts...)
	workspace := space.WorkspaceDir()
	switch {
	case workspace == "":
	case d.job.Task.Driver != "exec":
		addMounts(start, &driverpb.Mount{Source: workspace, Target: drivers.WorkspaceMount})
	case d.isolated:
		expose(start, workspace)
	}
	if d.driver.HostPaths {
		sandbox.HostPaths(start.Env, start.Mounts)
		space.NoteHostPaths(d.job.Inputs)
	} else if d.job.Task.Driver == "exec" {
		space.NoteNamedDirs(filepath.Join(s.cfg.Dir, "drivers", "exec", drivers.FixedWorkName))
	}
}

// mountShellDir gives a shell in an image its working directory. That of a worker stays for its life.
func (s *starter) mountShellDir(start *driverpb.Start, x *execution.Execution, space *sandbox.Space) {
	if !sandbox.NeedsShellDir(runState(x.Run).job) {
		return
	}
	dir := space.ShellDir()
	if x.Worker != nil {
		dir = s.workers.slot(x).space.ShellDir()
	}
	addMounts(start, &driverpb.Mount{Source: dir, Target: sheaf.WorkingDir})
}

// addMounts appends to the mounts of a command, without changing a list that it shares with others.
func addMounts(start *driverpb.Start, mounts ...*driverpb.Mount) {
	start.Mounts = append(slices.Clip(start.Mounts), mounts...)
}

// expose lets an isolated program use directories of the client at their own paths.
func expose(start *driverpb.Start, dirs ...string) {
	for _, dir := range dirs {
		addMounts(start, &driverpb.Mount{Source: dir, Target: dir})
	}
}

// visibleAttempt returns the number of x that its task sees. In a share, that is the number in the run's home region. Tasks scale memory
// and delays by it, so it does not skip after a restore.
func visibleAttempt(x *execution.Execution) uint32 {
	d, attempt := runState(x.Run), x.Attempt
	if d.spec.GetShare() {
		attempt = wire.AtHome(attempt)
	}
	if d.job.Meta[shareddir.Meta] != "" { // `agent run -shared-fs` finds each {out} by the number in the log
		return attempt
	}
	return wire.AttemptCount(attempt)
}

// executionItem returns the item of an execution, with a path that its task can open.
func executionItem(x *execution.Execution) (item sandbox.Item) {
	d, space := runState(x.Run), findSpace(x)
	if x.Shard != nil {
		var mounts []*driverpb.Mount
		if space != nil && d.driver.HostPaths {
			mounts = space.Mounts
		}
		own, _ := x.Shard.CutBroadcasts(d.job)
		item = d.task.Item(&own, mounts)
	}
	item.WorkDir = workspaceWorkDir(x)
	return item
}

// workspaceWorkDir returns the working directory of an execution as its task sees it, or "" if it has no workspace.
func workspaceWorkDir(x *execution.Execution) string {
	t, space := &runState(x.Run).job.Task, findSpace(x)
	if space == nil || space.WorkspaceDir() == "" {
		return ""
	}
	root := workdir.Mount
	if t.Driver == "exec" {
		root = space.WorkspaceDir()
	}
	return path.Join(root, t.Workspace.Dir)
}

// samplesMemory reports whether the memory limit of a task holds without cgroups too. That is so for the tasks of `agent run`. Others
// may rely on exceeding their default limit on such nodes.
func samplesMemory(t *sheaf.Task) bool { return isShellCommand(t) || len(t.Resources.Unlimited) > 0 }

// isShellCommand reports whether a task runs as those of `agent run` do: in place, or in a workspace.
func isShellCommand(t *sheaf.Task) bool {
	_, inPlace := t.Config[sheaf.WorkDirArgument]
	return inPlace || t.Workspace != nil
}

// stop queues the command that stops x, or stops its worker.
func (s *starter) stop(x *execution.Execution) {
	if t := findTask(x); t != nil && t.log.writer != nil {
		t.log.writer.stopWaiting()
	}
	if x.Worker != nil {
		s.workers.stop(x)
		return
	}
	d := runState(x.Run)
	d.driver.Queue(driverpool.StopCommand(x.ID, d.job.Task.KillSignal, x.Grace(d.grace())))
}
