package worker

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/sandbox"
	"github.com/sheaf-run/agent/client/setup"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/plugin"
	"github.com/sheaf-run/agent/sheaf"
)

// maxBuildOutput is how much of an installer's output is kept. It leaves space for the rest of a message.
const maxBuildOutput = execution.MaxMessage - 200

// build is a running setup. It is an execution of the driver, but not of the core: the executions that wait for it hold the resources.
type build struct {
	run     *execution.Run
	output  []byte // its end
	clipped bool
	ended   chan error // has space for the result
}

// acquireEnvironment returns the environment of a run's task, or nil if it has no setup. It runs off the loop.
func (w *Worker) acquireEnvironment(ctx context.Context, r *execution.Run, job *sheaf.Job, user uint32,
	files []*driverpb.Mount) (*setup.Environment, error) {
	if job.Task.Setup == nil {
		return nil, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	w.post(func() { w.setupCancels[&cancel] = r })
	defer w.post(func() { delete(w.setupCancels, &cancel) })
	digest, owner := w.cfg.SetupHost.Digest(&job.Task), job.Namespace
	if user != 0 { // it may be unable to read what another user has built
		owner = fmt.Sprint(owner, " ", user)
	}
	env, err := w.cfg.Environments.Acquire(ctx, owner, digest, func(ctx context.Context, dir, scratch string) error {
		start, err := w.cfg.SetupHost.Start("setup-"+rand.Text(), &job.Task, files, dir, scratch)
		if err != nil {
			return err
		}
		start.User = user
		if w.cfg.Isolation.Enabled {
			expose(start, filepath.Dir(dir), scratch)
		}
		if err := sandbox.Chown(user, filepath.Dir(dir), scratch); err != nil {
			return err
		}
		w.log.Info("building an environment", "run", r.ID, "digest", job.Task.SetupDigest(), "directory", dir)
		if w.cfg.SetupHost.OnBuild != nil {
			w.cfg.SetupHost.OnBuild()
		}
		return w.runBuild(ctx, r, start)
	})
	if err != nil {
		return nil, fmt.Errorf("setup failed on node %s: %w", w.cfg.Node.NodeName, err)
	}
	return env, nil
}

// workingFiles returns the mounts of the files that the task itself gets.
func workingFiles(t *sheaf.Task, mounts []*driverpb.Mount) []*driverpb.Mount {
	if t.Setup == nil {
		return mounts
	}
	files := t.WorkingFiles()
	return slices.DeleteFunc(mounts, func(m *driverpb.Mount) bool {
		return !slices.ContainsFunc(files, func(f sheaf.JobFile) bool { return f.Path == m.GetTarget() })
	})
}

// runBuild has the driver run a setup, and waits for its end.
func (w *Worker) runBuild(ctx context.Context, r *execution.Run, start *driverpb.Start) error {
	b := &build{run: r, ended: make(chan error, 1)}
	w.post(func() {
		if e := runState(r).driverState; e.phase == driverOpen {
			w.builds[start.Execution] = b
			e.driver.Send(&driverpb.Command{Body: &driverpb.Command_Start{Start: start}})
		} else {
			b.ended <- plugin.ErrCrashed
		}
	})
	ctx, cancel := context.WithTimeoutCause(ctx, setup.Timeout, fmt.Errorf("it took longer than the limit of %g hours",
		setup.Timeout.Hours()))
	defer cancel()
	select {
	case err := <-b.ended:
		return err
	case <-ctx.Done():
	}
	w.post(func() {
		stop := &driverpb.Stop{Execution: start.Execution, Signal: "SIGKILL"}
		runState(r).driverState.driver.Send(&driverpb.Command{Body: &driverpb.Command_Stop{Stop: stop}})
	})
	select {
	case <-b.ended: //nolint:errcheck // it only says that the build was killed
	case <-w.done: // the driver kills it
	}
	return context.Cause(ctx)
}

// buildLog keeps the end of a build's output. It ignores other executions.
func (w *Worker) buildLog(l *driverpb.Log) {
	b := w.builds[l.GetExecution()]
	if b == nil {
		return
	}
	b.output = append(b.output, l.GetData()...)
	if excess := len(b.output) - maxBuildOutput; excess > 0 {
		b.output, b.clipped = append(b.output[:0], b.output[excess:]...), true
	}
	acknowledge(runState(b.run).driverState.driver, l.GetExecution(), len(l.GetData()))
}

// buildExited ends a build. It ignores other executions.
func (w *Worker) buildExited(x *driverpb.Exited) {
	b := w.builds[x.GetExecution()]
	if b == nil {
		return
	}
	delete(w.builds, x.GetExecution())
	output := bytes.TrimSpace(b.output)
	if _, rest, ok := bytes.Cut(output, []byte("\n")); b.clipped && ok {
		output = rest
	}
	b.ended <- setup.Failure(x, strings.ToValidUTF8(string(output), "?"))
}

// loseBuilds ends the builds of a driver whose process has ended.
func (w *Worker) loseBuilds(e *driverState) {
	for id, b := range w.builds {
		if runState(b.run).driverState == e {
			delete(w.builds, id)
			b.ended <- plugin.ErrCrashed
		}
	}
}

// cancelSetups stops building or waiting for runs that have ended.
func (w *Worker) cancelSetups() {
	for cancel, r := range w.setupCancels {
		if r.Finished() {
			(*cancel)()
		}
	}
}
