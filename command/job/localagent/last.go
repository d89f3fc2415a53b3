package localagent

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/launch"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// probeTimeout is how long the agent of a local run has to reply.
	probeTimeout = 2 * time.Second
	// busyTimeout is how long to wait for another command that reads the last run.
	busyTimeout = 10 * time.Second
)

// Inspect calls use with a client for the agent of the last local run. If that has stopped, Inspect starts it again without drivers, so
// that no task runs.
func Inspect(ctx context.Context, last *statedir.Last, opts Options, use func(*api.Client) error) error {
	dir, err := last.Open()
	deadline := time.Now().Add(busyTimeout)
	for errors.Is(err, statedir.ErrLocked) {
		if client := connect(ctx, last); client != nil {
			defer client.Close()
			return use(client)
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if time.Now().After(deadline) {
			return sheaf.Conflict.Errorf("another command is using the data of the local run %s", last.Run).WithHint("wait for it to end")
		}
		dir, err = last.Open()
	}
	if err != nil {
		return err
	}
	defer dir.Close()
	opts.DataDir, opts.NoDrivers = dir.AgentDir(), true
	opts.Shell = PipelineShell(0) // a checkout reads the inputs as the run did
	started := false
	err = Run(ctx, nil, opts, func(a *Agent) error {
		started = true
		client, err := api.New(api.Config{Address: a.Address, Namespace: last.Namespace})
		if err != nil {
			return err
		}
		defer client.Close()
		run, _, err := client.Run(ctx, string(last.Run), api.Read{})
		if err == nil && !run.Status.Terminal() { // its command was killed
			if _, err := client.Stop(ctx, string(last.Run)); err != nil {
				return err
			}
		}
		return use(client)
	})
	if err != nil && !started && ctx.Err() == nil {
		return sheaf.Unavailable.Errorf("cannot read the data of the local run %s", last.Run).WithCause(err).
			WithHint("run the command again")
	}
	return err
}

// connect returns a client for the agent of a run that is still in progress, or nil.
func connect(ctx context.Context, last *statedir.Last) *api.Client {
	client, err := api.New(api.Config{Address: last.Address, Namespace: last.Namespace})
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if _, _, err := client.Run(ctx, string(last.Run), api.Read{}); err != nil {
		client.Close()
		return nil
	}
	return client
}

// WithScratchDir calls use with a data directory that is removed afterwards, also after kill -9. If it has a run and is small, it moves to
// the state instead, for `last`. state may be nil.
func WithScratchDir(state *statedir.Dir, hasRun func() bool, use func(dir string) error) error {
	dir, remove, err := TempDir()
	if err != nil {
		return err
	}
	finish, err := launch.StartWatchdog(`chmod -R u+rwX "$1"; rm -rf "$1"`, dir)
	if err != nil {
		return errors.Join(err, remove())
	}
	defer func() { _, _ = remove(), finish() }() // otherwise the next local run removes it
	if state == nil {
		return use(dir)
	}
	_ = os.Symlink(dir, state.AgentDir()) // so that `last` finds the running agent
	err = use(dir)
	_ = os.Remove(state.AgentDir())
	if hasRun() {
		state.KeepAgentDir(dir)
	}
	return err
}
