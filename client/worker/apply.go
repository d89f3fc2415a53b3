package worker

import (
	"slices"
	"time"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/sandbox"
	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// applyEffects applies effects until the core has none left.
func (w *Worker) applyEffects() {
	for {
		w.core.Effects(w.now, &w.fx)
		if w.fx.Empty() {
			return
		}
		w.perform(&w.fx)
	}
}

func (w *Worker) perform(fx *execution.Effects) {
	for _, r := range fx.Prepare {
		w.prepare(r)
	}
	for _, f := range fx.Fetch {
		w.fetch(f)
	}
	for _, a := range fx.CancelPrefetch {
		a.Stop()
	}
	for _, a := range fx.Prefetch {
		w.prefetch(a)
	}
	for _, a := range fx.StageAhead {
		w.stageAhead(a)
	}
	for _, x := range fx.Stage {
		w.stage(x)
	}
	for _, x := range fx.Unstage {
		ensureTask(x).unstage()
	}
	for _, x := range fx.Start {
		w.start(x)
	}
	for _, x := range fx.Stop {
		w.stop(x)
	}
	for _, reservation := range fx.StopWorker {
		w.stopWorker(reservation)
	}
	if len(fx.Start)+len(fx.Stop) > 0 {
		for _, e := range w.driverStates {
			w.flushCommands(e)
		}
	}
	for _, x := range fx.Collect {
		w.collect(x)
	}
	w.records.add(fx.Store, fx.Keep, fx.Drop)
	w.orphansAcked(fx.Keep, fx.Drop)
	w.countRecovered(fx.Keep, fx.Drop)
	w.sendResults(fx.Send)
	for _, x := range fx.StartBuiltin {
		w.startBuiltin(x)
	}
	for _, x := range fx.CancelBuiltin {
		x.Data.(*builtin).cancel()
	}
	for _, r := range fx.Forget {
		w.forget(r)
	}
	w.report(fx.Reports)
	w.save(fx.Save)
	w.watchDisk(fx.Watch)
	for _, x := range fx.Hung {
		w.kill(runState(x.Run).driverState)
	}
}

// kill kills an unresponsive driver's process, which is handled as a crash.
func (w *Worker) kill(e *driverState) {
	if e.phase == driverOpen {
		w.jobs.Go(e.driver.Kill)
	}
}

// fetch reads shards for a run's window.
func (w *Worker) fetch(f execution.Fetch) {
	r, ctx := f.Run, w.ctx
	spec := runState(r).spec
	w.jobs.Go(func() {
		shards, err := w.reader.Shards(ctx, r.ID, spec.GetSplitAttempt(), spec.GetPartitions(), f.First, f.Count)
		w.post(func() {
			if err != nil {
				w.log.Warn("cannot read shards", "run", r.ID, "error", err)
				w.core.FetchFailed(r, w.now)
				return
			}
			w.core.Fetched(r, execution.Shards{First: f.First, Shards: shards})
		})
	})
}

// startCommand holds the three objects of a Start in one allocation.
type startCommand struct {
	command driverpb.Command
	body    driverpb.Command_Start
	start   driverpb.Start
}

// start queues the command that starts x; flushCommands sends it.
func (w *Worker) start(x *execution.Execution) {
	d := runState(x.Run)
	if d.driverState.phase != driverOpen {
		w.core.Lost(x, "its driver's process ended before it started", w.now)
		return
	}
	if x.Worker != nil {
		w.slotFor(x).space.Bind(ensureTask(x).space)
	}
	if t, ok := x.Data.(*task); ok && t.restored.lost != "" {
		w.handleLog(&driverpb.Log{Execution: x.ID, Stderr: true,
			Data: []byte("[… starting without a checkpoint: " + t.restored.lost + " …]\n")})
	}
	c := &startCommand{}
	s := &c.start
	s.Execution, s.Handle, s.Share, s.User = x.ID, d.handle, d.poolKey, d.user
	index := x.Partition
	if x.Kind == wire.Kind_KIND_REDUCE {
		index = 0 // the only one
	}
	attempt := x.Attempt
	if d.spec.GetShare() {
		attempt = wire.AtHome(attempt)
	}
	s.ConfigJson, s.Env = d.task.Expand(index, attempt, x.ID, executionItem(d, x))
	s.Env = d.secrets.set.Env(s.Env)
	if t, ok := x.Data.(*task); ok && t.space != nil {
		s.Mounts, s.WorkDir, s.Stdin = t.space.Mounts, t.space.Scratch, t.space.Stdin
		if len(d.secrets.mounts) > 0 {
			s.Mounts = append(slices.Clone(s.Mounts), d.secrets.mounts...)
		}
		if root := t.space.WorkspaceDir(); root != "" && d.job.Task.Driver != "exec" {
			s.Mounts = append(slices.Clip(s.Mounts), &driverpb.Mount{Source: root, Target: drivers.WorkspaceMount})
		} else if root != "" && d.isolated {
			expose(s, root)
		}
		if d.driverState.hostPaths {
			sandbox.HostPaths(s.Env, s.Mounts)
		}
	}
	if len(d.files) > 0 {
		s.Mounts = append(slices.Clip(s.Mounts), d.files...)
	}
	if d.environment != nil {
		d.environment.Apply(s, w.cfg.SetupHost.TaskPath)
	}
	res := d.job.Task.Resources.Limits()
	s.CpuMhz, s.MemoryBytes, s.Pids, s.Network = int64(res.CPU), int64(res.Memory), int64(res.Pids), d.job.Task.Network
	s.SampleMemory = res.Memory > 0 && samplesMemory(&d.job.Task)
	s.AwaitBackground = d.job.Task.AwaitBackground || isShellCommand(&d.job.Task)
	s.Tracing = d.tracing.request(x, w.cfg.Dir)
	if len(x.Devices) > 0 {
		s.Share = "" // an idle sandbox would keep the devices
		var err error
		if s.Devices, err = w.devices.Edits(x.Devices); err != nil {
			w.core.Lost(x, err.Error()+" before it started", w.now)
			return
		}
	}
	if x.Worker != nil {
		w.startInWorker(x, s)
		return
	}
	c.body.Start = s
	c.command.Body = &c.body
	d.driverState.batch = append(d.driverState.batch, &c.command)
}

// samplesMemory reports whether the memory limit of a task holds without cgroups too. That is so for the tasks of `agent run`. Others
// may rely on exceeding their default limit on such nodes.
func samplesMemory(t *sheaf.Task) bool { return isShellCommand(t) || len(t.Resources.Unlimited) > 0 }

// isShellCommand reports whether a task runs as those of `agent run` do: in place, or in a workspace.
func isShellCommand(t *sheaf.Task) bool {
	_, inPlace := t.Config[sheaf.WorkDirArgument]
	return inPlace || t.Workspace != nil
}

// stop queues the command that stops x.
func (w *Worker) stop(x *execution.Execution) {
	d := runState(x.Run)
	if t, ok := x.Data.(*task); ok && t.logWriter != nil {
		t.logWriter.stopWaiting()
	}
	if x.Worker != nil {
		w.stopInWorker(x)
		return
	}
	d.driverState.batch = append(d.driverState.batch, &driverpb.Command{Body: &driverpb.Command_Stop{Stop: &driverpb.Stop{
		Execution: x.ID, Signal: d.job.Task.KillSignal, GraceMs: x.Grace(d.grace()).Milliseconds(),
	}}})
}

// grace is the time between the signal and the kill. A task that cannot receive the signal has none: it would
// only run on.
func (d *runData) grace() time.Duration {
	if d.driverState != nil && d.driverState.noSignals {
		return 0
	}
	return time.Duration(d.job.Task.KillTimeout)
}

// flushCommands sends a driver's queued commands. If the driver is not open, it drops them: the executions
// are lost with the stream on which they were started.
func (w *Worker) flushCommands(e *driverState) {
	if len(e.batch) == 0 {
		return
	}
	if e.phase == driverOpen {
		e.driver.Send(e.batch...)
	}
	clear(e.batch)
	e.batch = e.batch[:0]
}
