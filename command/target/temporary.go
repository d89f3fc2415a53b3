package target

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/command/job/pipeline"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/sheaf"
)

// Temporary is a cluster that lasts as long as one command: a server and a lasting client in this process, with the nodes that a target
// supplies.
type Temporary struct {
	Env Env
	// Supply adds transient clients until ctx is done, and returns once they are gone. It calls ready when work may be submitted. If it
	// returns earlier, its error stops the run and becomes that of the command.
	Supply func(ctx context.Context, a *localagent.Agent, jobs []*sheaf.Job, ready func()) error
	// Driver, if set, makes the client in this process run tasks with that driver.
	Driver string
	// ReportsWaiting means that Supply says why no task has started.
	ReportsWaiting bool
	// Size, if set, returns how many tasks of a command the nodes will run at a time.
	Size func() int
	// ShareDirs, if set, gets the directories that the nodes must see, besides the working directory.
	ShareDirs func(dirs []string)
	// ImageID, if set, returns the digest of a command's image, once work may be submitted.
	ImageID func() string
}

// Containerd is the target of a local command with -image, if this machine has only containerd. Its tasks get copies, as on a cluster,
// so that the user owns the files that they write whoever the image's user is.
var Containerd = Kind{
	Traits: Traits{Name: "containerd"},
	New: func(env Env, _ Settings, _ string) (Target, error) {
		return &Temporary{Env: env, Driver: "containerd", Supply: supplyNothing}, nil
	},
}

// supplyNothing adds no nodes: the client in this process runs the tasks.
func supplyNothing(ctx context.Context, _ *localagent.Agent, _ []*sheaf.Job, ready func()) error {
	ready()
	<-ctx.Done()
	return ctx.Err()
}

// Slots implements [Target].
func (t *Temporary) Slots() (int, bool) {
	if t.Size == nil {
		return 0, false
	}
	return t.Size(), true
}

// Connect implements [Target]. The cluster outlives ctx, so that a run can be stopped in order.
func (t *Temporary) Connect(ctx context.Context, work Work, use func(Connection) error) error {
	life, cancel := context.WithCancel(context.WithoutCancel(ctx))
	nodes, cancelNodes := context.WithCancel(life)
	supplied, fail := context.WithCancelCause(context.WithoutCancel(ctx))
	c := &TemporaryConnection{Target: t, ownAgent: ownAgent{env: t.Env}, supplied: supplied, cancelNodes: cancelNodes}
	ready := make(chan struct{})
	serve := func(a *localagent.Agent) error {
		c.agent = a
		var err error
		if work.State != nil { // before new nodes join, which would continue the earlier runs
			err = forgetEarlierCommand(nodes, a.Client)
		}
		if err == nil {
			err = t.Supply(nodes, a, work.Jobs, sync.OnceFunc(func() { close(ready) }))
		}
		fail(err)
		<-life.Done() // what has finished is still collected
		return nil
	}
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() { fail(c.runAgent(context.WithoutCancel(ctx), work, serve)) })
	select {
	case <-ready:
		return use(c)
	case <-ctx.Done():
		return &exit.Error{Code: exit.Code(ctx.Err())}
	case <-supplied.Done():
		return context.Cause(supplied)
	}
}

// forgetEarlierCommand stops the runs that the data directory has, and makes its transient nodes ineligible. Those are gone, but would
// get work until their leases end.
func forgetEarlierCommand(ctx context.Context, client *api.Client) error {
	if err := pipeline.StopEarlierRuns(ctx, client); err != nil {
		return err
	}
	nodes, _, err := client.Nodes(ctx, api.Read{})
	if err != nil {
		return err
	}
	for _, n := range nodes {
		if n.Transient == nil || n.Status != sheaf.NodeReady {
			continue
		}
		if _, err := client.SetEligibility(ctx, string(n.ID), false); err != nil {
			return err
		}
	}
	return nil
}

// TemporaryConnection is the [Connection] of a [Temporary].
type TemporaryConnection struct {
	ownAgent
	Target *Temporary

	supplied    context.Context // done when Supply has returned, with its error as the cause
	cancelNodes func()
	submitted   atomic.Bool // any run
}

// runAgent runs the agent in the state, or else in a directory that is kept only for `last`.
func (c *TemporaryConnection) runAgent(ctx context.Context, work Work, serve func(*localagent.Agent) error) (err error) {
	sizing, opts := &sheaf.Job{Task: sheaf.Task{Driver: c.Target.Driver}}, localagent.Options{NoDrivers: c.Target.Driver == ""}
	opts.Grants = work.Grants
	if work.NamesLast {
		c.last = work.State
	}
	if work.State != nil {
		return keptAgent{c.env, work.State}.run(ctx, sizing, opts, serve)
	}
	if work.NamesLast {
		if c.last, err = statedir.OpenTemporary(); err == nil { // otherwise only `last` does not work
			defer c.last.Close()
		}
	}
	return localagent.WithScratchDir(c.last, c.submitted.Load, func(dir string) error {
		opts.DataDir = dir
		return c.env.WithAgent(ctx, sizing, opts, serve)
	})
}

// Submit implements [Connection].
func (c *TemporaryConnection) Submit(ctx context.Context, req api.SubmitRequest) (api.SubmitReply, error) {
	c.submitted.Store(true)
	return submit(ctx, c.env, c.Client(), req)
}

// While implements [Connection].
func (c *TemporaryConnection) While(ctx context.Context, use func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(c.supplied, cancel)
	err := use(ctx)
	if !stop() {
		return context.Cause(c.supplied)
	}
	return err
}

// Flush implements [Connection].
func (c *TemporaryConnection) Flush(ctx context.Context, runs ...sheaf.RunID) {
	evictAll(ctx, c.env.UI, c.Client(), runs)
}

// NoteEnd implements [Connection]. The next command stops all runs in any case.
func (*TemporaryConnection) NoteEnd() error { return nil }

// StopNodes returns when the nodes are gone. Their tasks save their checkpoints first.
func (c *TemporaryConnection) StopNodes() {
	c.cancelNodes()
	<-c.supplied.Done()
}
