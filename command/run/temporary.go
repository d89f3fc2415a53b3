package run

import (
	"context"
	"errors"
	"maps"
	"os"
	"sync"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/command/launch"
	"github.com/sheaf-run/agent/command/localagent"
	"github.com/sheaf-run/agent/command/statedir"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

// supplyFunc adds transient clients to a temporary cluster until ctx is done, and returns once they are gone. It calls ready when work
// may be submitted. If it returns earlier, its error stops the run and becomes that of the command.
type supplyFunc func(ctx context.Context, a *localagent.Agent, ready func()) error

// temporaryCluster is a server and a lasting client without drivers in this process, with the nodes that supply adds.
type temporaryCluster struct {
	withAgent AgentFunc
	supply    supplyFunc
	driver    string                             // if set, the lasting client runs tasks with it
	env       map[string]string                  // templates of the variables that exec tasks have unless they set them
	afterRun  func(context.Context, sheaf.RunID) // may be nil
	run       sheaf.RunID                        // the last one

	// start sets these.
	agent     *localagent.Agent
	state     *statedir.Dir   // for `last`; nil if there is none
	supplied  context.Context // done when supply has returned, with its error as the cause
	stopNodes func()          // returns when supply has
	stop      func()          // returns when everything is gone
}

// newTemporaryTarget returns the target for a temporary cluster.
func (r *Runner) newTemporaryTarget(supply supplyFunc) *clusterTarget {
	c := &temporaryCluster{withAgent: r.WithAgent, supply: supply}
	t := r.newClusterTarget(c.start)
	submit := r.Submit
	t.temporary, r.Submit = c, func(ctx context.Context, client *api.Client, req api.SubmitRequest) (api.SubmitReply, error) {
		c.addEnv(&req.Job)
		reply, err := submit(ctx, client, req)
		if c.run = req.ID; err == nil && c.state != nil {
			c.state.SaveLast(reply.Run, c.agent.Address)
		}
		return reply, err
	}
	return t
}

func (c *temporaryCluster) addEnv(job *sheaf.Job) {
	for _, task := range job.Tasks() {
		if task.Driver == "exec" && c.env != nil {
			env := maps.Clone(c.env)
			maps.Copy(env, task.Env)
			task.Env = env
		}
	}
}

// start returns when the cluster takes work. The cluster outlives ctx, so that a run can be stopped in order: close must follow.
func (c *temporaryCluster) start(ctx context.Context) (*api.Client, error) {
	life, cancel := context.WithCancel(context.WithoutCancel(ctx))
	nodes, cancelNodes := context.WithCancel(life)
	supplied, fail := context.WithCancelCause(context.WithoutCancel(ctx))
	ready := make(chan struct{})
	var running sync.WaitGroup
	c.supplied, c.stop = supplied, func() { cancel(); running.Wait() }
	c.stopNodes = func() { cancelNodes(); <-supplied.Done() }
	running.Go(func() {
		fail(c.withDataDir(func(dir string) error {
			opts := localagent.Options{DataDir: dir, NoDrivers: c.driver == ""}
			return c.withAgent(context.WithoutCancel(ctx), &sheaf.Job{Task: sheaf.Task{Driver: c.driver}}, opts,
				func(a *localagent.Agent) error {
					c.agent = a
					err := awaitLevel(nodes, a.Client)
					if err == nil {
						err = c.supply(nodes, a, sync.OnceFunc(func() { close(ready) }))
					}
					fail(err)
					<-life.Done() // what has finished is still collected
					return nil
				})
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

// awaitLevel waits until a new server has raised its log to the level of pools.
func awaitLevel(ctx context.Context, client *api.Client) error {
	for polls := 0; ; polls++ {
		levels, err := client.Levels(ctx)
		if err != nil || levels.Level >= level.Pools {
			return err
		}
		if err := wait.Sleep(ctx, wait.Backoff(time.Millisecond, time.Second, polls)); err != nil {
			return err
		}
	}
}

// withDataDir calls use with a directory that is removed afterwards, also after kill -9. A small one becomes that of the last local run.
func (c *temporaryCluster) withDataDir(use func(dir string) error) error {
	dir, remove, err := localagent.TempDir()
	if err != nil {
		return err
	}
	finish, err := launch.StartWatchdog(`chmod -R u+rwX "$1"; rm -rf "$1"`, dir)
	if err != nil {
		return errors.Join(err, remove())
	}
	defer func() { _, _ = remove(), finish() }()             // otherwise the next local run removes it
	if c.state, err = statedir.OpenTemporary(); err != nil { // then only `last` does not work
		return use(dir)
	}
	defer c.state.Close()
	_ = os.Symlink(dir, c.state.AgentDir()) // so that `last` finds the running agent
	err = use(dir)
	if _ = os.Remove(c.state.AgentDir()); c.run != "" {
		c.state.KeepAgentDir(dir)
	}
	return err
}

// whileSupplied calls use with a context that ends if the supply of nodes fails, and then returns that error. c may be nil.
func (c *temporaryCluster) whileSupplied(ctx context.Context, use func(context.Context) error) error {
	if c == nil {
		return use(ctx)
	}
	if c.afterRun != nil {
		defer c.afterRun(context.WithoutCancel(ctx), c.run)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(c.supplied, cancel)
	err := use(ctx)
	if !stop() {
		return context.Cause(c.supplied)
	}
	if exit.Code(err) == exit.Interrupted { // a pipeline's own message promises that its partitions are kept
		return &exit.Error{Code: exit.Interrupted}
	}
	return err
}

// close stops the nodes and the cluster. c may be nil.
func (c *temporaryCluster) close() {
	if c != nil && c.stop != nil {
		c.stop()
	}
}
