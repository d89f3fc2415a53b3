package target

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/command/job/pipeline"
	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/sheaf"
)

// unfinishedMarker returns the file that marks a state whose agent may have runs that have not ended. It stays behind if the command is
// killed.
func unfinishedMarker(state *statedir.Dir) string { return filepath.Join(state.Path, "unfinished") }

// keptAgent is an agent whose data stays in a state directory, so that later commands reuse the outputs of its runs.
type keptAgent struct {
	env   Env
	state *statedir.Dir
}

// run runs the agent while use runs. A corrupt state is discarded.
func (k keptAgent) run(ctx context.Context, job *sheaf.Job, opts localagent.Options, use func(*localagent.Agent) error) error {
	opts.DataDir = k.state.AgentDir()
	_, err := os.Stat(opts.DataDir)
	hadState := err == nil

	var started atomic.Bool
	run := func(agent *localagent.Agent) error {
		started.Store(true)
		return use(agent)
	}
	err = k.stopUnfinished(ctx, job)
	if err == nil {
		err = k.env.WithAgent(ctx, job, opts, run)
	}
	if errors.Is(err, level.ErrNewer) {
		return statedir.NewerError(k.state.Path)
	}
	failedToStart := err != nil && !started.Load() && ctx.Err() == nil
	if !failedToStart || !hadState || !k.startsWithoutState(ctx, job, opts) {
		return err
	}
	k.env.UI.Warnf("the state of earlier runs is corrupt and was discarded, so everything runs: %v", err)
	if err := rmtree.Tree(opts.DataDir); err != nil {
		return err
	}
	return k.env.WithAgent(ctx, job, opts, run)
}

// startsWithoutState reports whether an agent starts in an empty directory. If so, the state was the reason why it did not start.
func (k keptAgent) startsWithoutState(ctx context.Context, job *sheaf.Job, opts localagent.Options) bool {
	opts.DataDir = ""
	return k.env.WithAgent(ctx, job, opts, func(*localagent.Agent) error { return nil }) == nil
}

// stopUnfinished stops the runs that a killed command has left. An agent with drivers would continue them as soon as it starts.
func (k keptAgent) stopUnfinished(ctx context.Context, job *sheaf.Job) error {
	if _, err := os.Stat(unfinishedMarker(k.state)); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return k.env.WithAgent(ctx, job, localagent.Options{DataDir: k.state.AgentDir(), NoDrivers: true}, func(agent *localagent.Agent) error {
		if err := pipeline.StopEarlierRuns(ctx, agent.Client); err != nil {
			return err
		}
		return os.Remove(unfinishedMarker(k.state))
	})
}
