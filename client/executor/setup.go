package executor

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/executor/driverpool"
	"github.com/sheaf-run/agent/client/executor/loop"
	"github.com/sheaf-run/agent/client/sandbox"
	"github.com/sheaf-run/agent/client/setup"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/drivers/plugin"
	"github.com/sheaf-run/agent/sheaf"
)

// maxBuildOutput is how much of an installer's output is kept. It leaves space for the rest of a message.
const maxBuildOutput = execution.MaxMessage - 200

// builder runs the setups of tasks, which build their environments.
type builder struct {
	cfg  *Config
	loop *loop.Loop

	builds map[string]*build // by execution
}

// build is a running setup. It is an execution of the driver, but not of the core: the executions that wait for it hold the resources.
type build struct {
	driver  *driverpool.Driver
	output  []byte // its end
	clipped bool
	ended   chan error // has space for the result
}

func newBuilder(cfg *Config, l *loop.Loop) *builder {
	return &builder{cfg: cfg, loop: l, builds: map[string]*build{}}
}

// acquire returns the environment of a run's task, or nil if it has no setup. It runs off the loop.
func (b *builder) acquire(ctx context.Context, r *execution.Run, job *sheaf.Job, user uint32,
	files []*driverpb.Mount) (*setup.Environment, error) {
	if job.Task.Setup == nil {
		return nil, nil
	}
	host, owner := b.cfg.SetupHost, job.Namespace
	if user != 0 { // it may be unable to read what another user has built
		owner = fmt.Sprint(owner, " ", user)
	}
	env, err := b.cfg.Environments.Acquire(ctx, owner, host.Digest(&job.Task), func(ctx context.Context, dir, scratch string) error {
		start, err := host.Start("setup-"+rand.Text(), &job.Task, files, dir, scratch)
		if err != nil {
			return err
		}
		start.User, start.Administrator = user, job.Administrator
		if b.cfg.Isolation.Enabled {
			expose(start, filepath.Dir(dir), scratch)
		}
		if err := sandbox.Chown(user, filepath.Dir(dir), scratch); err != nil {
			return err
		}
		b.loop.Log.Info("building an environment", "run", r.ID, "digest", job.Task.SetupDigest(), "directory", dir)
		if host.OnBuild != nil {
			host.OnBuild()
		}
		return b.run(ctx, r, start)
	})
	if err != nil {
		return nil, fmt.Errorf("setup failed on node %s: %w", b.cfg.Node.NodeName, err)
	}
	return env, nil
}

// workingFiles returns the mounts of the files that the task itself gets.
func workingFiles(t *sheaf.Task, mounts []*driverpb.Mount) []*driverpb.Mount {
	if t.Setup == nil {
		return mounts
	}
	files := t.WorkingFiles()
	return slices.DeleteFunc(slices.Clone(mounts), func(m *driverpb.Mount) bool {
		return !slices.ContainsFunc(files, func(f sheaf.JobFile) bool { return f.Path == m.GetTarget() })
	})
}

// run starts a setup in the run's driver, and waits for its end.
func (b *builder) run(ctx context.Context, r *execution.Run, start *driverpb.Start) error {
	ended := make(chan error, 1)
	b.loop.Post(func() {
		d := runState(r).driver
		if !d.IsOpen() {
			ended <- plugin.ErrCrashed
			return
		}
		b.builds[start.Execution] = &build{driver: d, ended: ended}
		d.Start(start)
	})
	tooLong := fmt.Errorf("it took longer than the limit of %g hours", setup.Timeout.Hours())
	ctx, cancel := context.WithTimeoutCause(ctx, setup.Timeout, tooLong)
	defer cancel()
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
	}
	b.loop.Post(func() { runState(r).driver.Signal(start.Execution, "SIGKILL", 0) })
	select {
	case <-ended: //nolint:errcheck // it only says that the build was killed
	case <-b.loop.Done(): // the driver kills it
	}
	return context.Cause(ctx)
}

// handleEvent handles a driver's event if it is the output or exit of a build, and reports whether it was.
func (b *builder) handleEvent(ev *driverpb.Event) bool {
	if len(b.builds) == 0 {
		return false
	}
	log, exit := ev.GetLog(), ev.GetExited()
	if running := b.builds[log.GetExecution()]; running != nil {
		running.addOutput(log.GetData())
		running.driver.AckLog(log.GetExecution(), len(log.GetData()))
		return true
	}
	if running := b.builds[exit.GetExecution()]; running != nil {
		delete(b.builds, exit.GetExecution())
		running.ended <- setup.Failure(exit, running.lastLines())
		return true
	}
	return false
}

func (b *build) addOutput(data []byte) {
	b.output = append(b.output, data...)
	if excess := len(b.output) - maxBuildOutput; excess > 0 {
		b.output, b.clipped = append(b.output[:0], b.output[excess:]...), true
	}
}

// lastLines returns the output that was kept, without an incomplete first line.
func (b *build) lastLines() string {
	text := bytes.TrimSpace(b.output)
	_, rest, severalLines := bytes.Cut(text, []byte("\n"))
	if b.clipped && severalLines {
		text = rest
	}
	return strings.ToValidUTF8(string(text), "?")
}

// driverClosed ends the builds of a driver whose process has ended.
func (b *builder) driverClosed(d *driverpool.Driver) {
	for id, running := range b.builds {
		if running.driver == d {
			delete(b.builds, id)
			running.ended <- plugin.ErrCrashed
		}
	}
}
