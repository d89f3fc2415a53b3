package target

import (
	"context"
	"os"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// LocalTraits are those of this machine.
var LocalTraits = Traits{Name: "local", Local: true, Inherits: true}

// LocalKind returns the row of this machine.
func LocalKind(*pflag.FlagSet) Kind {
	return Kind{Traits: LocalTraits, New: func(env Env, _ Settings, _ string) (Target, error) { return Local{env}, nil }}
}

// Local is an agent in this process, whose client runs the tasks.
type Local struct{ Env Env }

// Slots implements [Target].
func (Local) Slots() (int, bool) { return 0, false }

// Connect implements [Target].
func (t Local) Connect(ctx context.Context, work Work, use func(Connection) error) error {
	opts := localagent.Options{Shell: work.Shell, Grants: work.Grants, Engine: work.Engine, HasChosenEngine: work.IsLocalCommand,
		OnlyPlans: work.OnlyPlans}
	c := localConnection{state: work.State, limitsTasks: len(work.Jobs) == 1 && work.Shell == nil}
	if !c.limitsTasks {
		opts.MoreJobs = work.Jobs[1:]
	}
	c.env = t.Env
	if work.NamesLast {
		c.last = work.State
	}
	serve := func(a *localagent.Agent) error {
		c.agent = a
		return use(c)
	}
	if work.IsLocalCommand {
		return withCommandDir(func(last *statedir.Dir, dataDir string) error {
			c.last, opts.DataDir = last, dataDir
			return t.Env.WithAgent(ctx, work.Jobs[0], opts, serve)
		})
	}
	if work.State == nil {
		return t.Env.WithAgent(ctx, work.Jobs[0], opts, serve)
	}
	return keptAgent{t.Env, work.State}.run(ctx, work.Jobs[0], opts, serve)
}

// minScratchBytes holds the logs of most runs.
const minScratchBytes = 2 << 30

// withCommandDir calls use with the directory for the agent of a command, and the state through which `last` finds it.
func withCommandDir(use func(state *statedir.Dir, dataDir string) error) error {
	state, err := statedir.OpenTemporary()
	if err != nil { // then only `last` does not work
		return use(nil, "")
	}
	defer state.Close()
	if netfs.Has(state.Path) { // a full quota would stop the agent, and each task would cost round trips
		isUsable := false
		err := localagent.WithScratchDir(state, func() bool { return isUsable }, func(dir string) error {
			if free, _ := userfile.FreeSpace(dir); free < minScratchBytes {
				return nil
			}
			isUsable = true
			return use(state, dir)
		})
		if isUsable {
			return err
		}
	}
	return use(state, state.AgentDir())
}

// ownAgent is the part of a connection that all agents in this process share.
type ownAgent struct {
	env   Env
	agent *localagent.Agent
	last  *statedir.Dir // where `last` finds the agent's data; nil if it does not
}

func (c ownAgent) Client() *api.Client { return c.agent.Client }

func (c ownAgent) Agent() *localagent.Agent { return c.agent }

func (c ownAgent) SetLast(run sheaf.RunStub) {
	if c.last != nil {
		c.last.SaveLast(run, c.agent.Address)
	}
}

type localConnection struct {
	ownAgent
	state *statedir.Dir // may be nil
	// limitsTasks means that the agent's client enforces the parallelism of its only job. That way it has further partitions queued, and
	// starts the next immediately.
	limitsTasks bool
}

func (c localConnection) Submit(ctx context.Context, req api.SubmitRequest) (api.SubmitReply, error) {
	if p := req.Job.Parallelism; c.limitsTasks && p != nil && p.Constant > 0 {
		req.Job.Parallelism = nil
	}
	if c.state != nil {
		if err := os.WriteFile(unfinishedMarker(c.state), nil, 0o600); err != nil {
			return api.SubmitReply{}, err
		}
	}
	return submit(ctx, c.env, c.Client(), req)
}

func (localConnection) While(ctx context.Context, use func(context.Context) error) error {
	return use(ctx)
}

func (c localConnection) Flush(ctx context.Context, _ ...sheaf.RunID) { c.agent.Flush(ctx) }

func (c localConnection) NoteEnd() error {
	if c.state == nil {
		return nil
	}
	return os.Remove(unfinishedMarker(c.state))
}
