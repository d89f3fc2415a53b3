package pipeline

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/sheaf"
)

// unfinishedFile marks a state directory whose agent may have runs that have not ended. It stays behind if the command is killed.
const unfinishedFile = "unfinished"

// StartFunc runs a local agent while use runs.
type StartFunc func(ctx context.Context, job *sheaf.Job, opts localagent.Options, use func(*localagent.Agent) error) error

// State is the locked state directory of a file. Its agent keeps the file's earlier runs, so that their outputs are reused.
type State struct {
	*statedir.Dir
	UI    *output.UI
	Start StartFunc
}

// RunAgent runs the agent of the state while use runs. A corrupt state is discarded.
func (s State) RunAgent(ctx context.Context, job *sheaf.Job, opts localagent.Options, use func(*localagent.Agent) error) error {
	opts.DataDir = s.AgentDir()
	_, err := os.Stat(opts.DataDir)
	hadState := err == nil

	var started atomic.Bool
	run := func(agent *localagent.Agent) error {
		started.Store(true)
		return use(agent)
	}
	err = s.stopUnfinished(ctx, job)
	if err == nil {
		err = s.Start(ctx, job, opts, run)
	}
	if errors.Is(err, level.ErrNewer) {
		return statedir.NewerError(s.Path)
	}
	failedToStart := err != nil && !started.Load() && ctx.Err() == nil
	if !failedToStart || !hadState || !s.startsWithoutState(ctx, job, opts) {
		return err
	}
	s.UI.Warnf("the state of earlier runs is corrupt and was discarded, so everything runs: %v", err)
	if err := statedir.RemoveAll(opts.DataDir); err != nil {
		return err
	}
	return s.Start(ctx, job, opts, run)
}

// MarkUnfinished must precede a submission. Unless MarkFinished follows, the next command stops the runs.
func (s State) MarkUnfinished() error { return os.WriteFile(s.marker(), nil, 0o600) }

// MarkFinished records that all runs have ended.
func (s State) MarkFinished() error { return os.Remove(s.marker()) }

func (s State) marker() string { return filepath.Join(s.Path, unfinishedFile) }

// startsWithoutState reports whether an agent starts in an empty directory. If so, the state was the reason why it did not start.
func (s State) startsWithoutState(ctx context.Context, job *sheaf.Job, opts localagent.Options) bool {
	opts.DataDir = ""
	return s.Start(ctx, job, opts, func(*localagent.Agent) error { return nil }) == nil
}

// stopUnfinished stops the runs that a killed command has left. An agent with drivers would continue them as soon as it starts.
func (s State) stopUnfinished(ctx context.Context, job *sheaf.Job) error {
	if _, err := os.Stat(s.marker()); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return s.Start(ctx, job, localagent.Options{DataDir: s.AgentDir(), NoDrivers: true}, func(agent *localagent.Agent) error {
		p := &Pipeline{Client: agent.Client}
		if err := p.StopEarlierRuns(ctx); err != nil {
			return err
		}
		return s.MarkFinished()
	})
}
