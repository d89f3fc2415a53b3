// Package temporary runs a cluster that lasts as long as one command.
package temporary

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/command/run/execution"
	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/sheaf"
)

// Options describe the nodes of a temporary cluster.
type Options struct {
	// Supply adds transient clients until ctx is done, and returns once they are gone. It calls ready when work may be submitted. If it
	// returns earlier, its error stops the run and becomes that of the command.
	Supply func(ctx context.Context, a *localagent.Agent, jobs []*sheaf.Job, ready func()) error
	// Driver, if set, makes the client in this process run tasks with that driver.
	Driver string
	// Env has templates of the variables that exec tasks have unless they set them.
	Env map[string]string
	// ReportsWaiting means that Supply says why no task has started.
	ReportsWaiting bool
}

// Cluster is a server and a lasting client in this process, with the nodes that its options supply.
type Cluster struct {
	env  execution.Env
	opts Options

	submitted atomic.Bool // any run

	isKept bool // state has the data of earlier commands; see KeepResults

	// Start sets these.
	agent     *localagent.Agent
	state     *statedir.Dir   // for `last`; nil if there is none
	supplied  context.Context // done when Supply has returned, with its error as the cause
	stopNodes func()
	stop      func()
}

// New returns a cluster that has not started.
func New(env execution.Env, opts Options) *Cluster { return &Cluster{env: env, opts: opts} }

// Start returns when the cluster takes work. jobs are those of a jobspec, and nil for a command. The cluster outlives ctx, so that a run
// can be stopped in order: Close must follow.
func (c *Cluster) Start(ctx context.Context, jobs []*sheaf.Job) (*api.Client, error) {
	life, cancel := context.WithCancel(context.WithoutCancel(ctx))
	nodes, cancelNodes := context.WithCancel(life)
	supplied, fail := context.WithCancelCause(context.WithoutCancel(ctx))
	ready := make(chan struct{})
	var running sync.WaitGroup
	c.supplied = supplied
	c.stop = func() {
		cancel()
		running.Wait()
	}
	c.stopNodes = func() {
		cancelNodes()
		<-supplied.Done()
	}
	serve := func(a *localagent.Agent) error {
		c.agent = a
		err := awaitLevel(nodes, a.Client)
		if err == nil && c.isKept { // before new nodes join, which would continue the earlier runs
			err = forgetEarlierCommand(nodes, a.Client)
		}
		if err == nil {
			err = c.opts.Supply(nodes, a, jobs, sync.OnceFunc(func() { close(ready) }))
		}
		fail(err)
		<-life.Done() // what has finished is still collected
		return nil
	}
	running.Go(func() {
		fail(c.withDataDir(func(dir string) error {
			opts := localagent.Options{DataDir: dir, NoDrivers: c.opts.Driver == ""}
			return c.env.WithAgent(context.WithoutCancel(ctx), &sheaf.Job{Task: sheaf.Task{Driver: c.opts.Driver}}, opts, serve)
		}))
	})
	select {
	case <-ready:
		return c.agent.Client, nil
	case <-ctx.Done():
		return nil, &exit.Error{Code: exit.Code(ctx.Err())}
	case <-supplied.Done():
		return nil, context.Cause(supplied)
	}
}

// awaitLevel waits until a new server has raised its log to its own level.
func awaitLevel(ctx context.Context, client *api.Client) error {
	for polls := 0; ; polls++ {
		levels, err := client.Levels(ctx)
		if err != nil || levels.Level >= level.Newest {
			return err
		}
		if err := wait.Sleep(ctx, wait.Backoff(time.Millisecond, time.Second, polls)); err != nil {
			return err
		}
	}
}

// AddEnv gives the tasks of a job the variables of the options. Submit does it too.
func (c *Cluster) AddEnv(job *sheaf.Job) {
	for _, task := range job.Tasks() {
		if task.Driver == request.Exec && c.opts.Env != nil {
			env := maps.Clone(c.opts.Env)
			maps.Copy(env, task.Env)
			task.Env = env
		}
	}
}

// Submit submits a run, and makes `last` refer to it.
func (c *Cluster) Submit(ctx context.Context, req api.SubmitRequest) (api.SubmitReply, error) {
	c.AddEnv(&req.Job)
	c.submitted.Store(true)
	reply, err := c.env.Submit(ctx, c.agent.Client, req)
	if err == nil && c.state != nil {
		c.state.SaveLast(reply.Run, c.agent.Address)
	}
	return reply, err
}

// WhileSupplied calls use with a context that ends if the supply of nodes fails, and then returns that error.
func (c *Cluster) WhileSupplied(ctx context.Context, use func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(c.supplied, cancel)
	err := use(ctx)
	if !stop() {
		return context.Cause(c.supplied)
	}
	if exit.Code(err) == exit.Interrupted && !c.isKept { // a pipeline's own message promises that its partitions are kept
		return &exit.Error{Code: exit.Interrupted}
	}
	return err
}

// ReportsWaiting is that of the options.
func (c *Cluster) ReportsWaiting() bool { return c.opts.ReportsWaiting }

// Agent returns the agent in this process, which receives the results of the nodes.
func (c *Cluster) Agent() *localagent.Agent { return c.agent }

// StopNodes returns when the nodes are gone. Their tasks save their checkpoints first.
func (c *Cluster) StopNodes() { c.stopNodes() }

// Close stops the nodes and the cluster.
func (c *Cluster) Close() {
	if c.stop != nil {
		c.stop()
	}
	if c.isKept {
		c.state.Close()
	}
}
