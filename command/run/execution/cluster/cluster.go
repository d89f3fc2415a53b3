// Package cluster runs tasks on the nodes of a cluster. That is a standing one, or a temporary one of another target.
package cluster

import (
	"context"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/job/connection"
	"github.com/sheaf-run/agent/command/job/pipeline"
	"github.com/sheaf-run/agent/command/run/execution"
	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/target/temporary"
	"github.com/sheaf-run/agent/command/term/progress"
	"github.com/sheaf-run/agent/sheaf"
)

// Kind returns the row of the cluster that the connection flags select.
func Kind(*pflag.FlagSet) execution.Kind {
	return execution.Kind{
		Traits: request.Traits{Name: "cluster", Remote: true, Standing: true, MayHavePods: true},
		New: func(env execution.Env, req *request.Request, _ string) (execution.Target, error) {
			return &Target{env: env, req: req}, nil
		},
	}
}

// Target runs tasks on the nodes of a cluster.
type Target struct {
	env       execution.Env
	req       *request.Request
	temporary *temporary.Cluster // nil for a standing cluster

	// Open sets these.
	client   *api.Client
	capacity capacity
}

// NewTemporary returns a target whose cluster lasts until Close.
func NewTemporary(env execution.Env, req *request.Request, opts temporary.Options) *Target {
	return &Target{env: env, req: req, temporary: temporary.New(env, opts)}
}

// Open returns an error if no node can run a task. The run would wait forever.
func (t *Target) Open(ctx context.Context) error {
	err := t.connect(ctx, nil)
	if err == nil {
		t.capacity, err = findCapacity(ctx, t.env.UI, t.client, t.req, t.namespace())
	}
	if err != nil {
		t.Close()
	}
	return err
}

func (t *Target) connect(ctx context.Context, jobs []*sheaf.Job) (err error) {
	if t.temporary != nil {
		t.client, err = t.temporary.Start(ctx, jobs)
	} else {
		t.client, err = t.env.Conn.Client()
	}
	return err
}

// Close implements [execution.Target].
func (t *Target) Close() {
	if t.temporary != nil {
		t.temporary.Close()
	}
}

// StopNodes returns when the nodes of a temporary cluster are gone.
func (t *Target) StopNodes() { t.temporary.StopNodes() }

// Concurrency implements [execution.Target].
func (t *Target) Concurrency() int { return max(t.capacity.slots, 1) }

func (t *Target) namespace() string {
	name := t.env.Conn.Config().Namespace
	if t.temporary != nil || name == "" || name == connection.All {
		return sheaf.DefaultNamespace
	}
	return name
}

// adapt applies -namespace and -j to a job, and gives its exec tasks those of the caller's variables that they do not set.
func (t *Target) adapt(job *sheaf.Job, jobs int, env map[string]string) {
	job.Namespace = t.namespace()
	if jobs > 0 {
		job.Parallelism = &sheaf.Parallelism{Constant: jobs}
	}
	for _, task := range job.Tasks() {
		if task.Driver == request.Exec {
			pipeline.AddTaskEnv(task, env)
		}
	}
}

// submit submits a run, and makes `last` refer to it.
func (t *Target) submit(ctx context.Context, req api.SubmitRequest) (api.SubmitReply, error) {
	if t.temporary != nil {
		return t.temporary.Submit(ctx, req)
	}
	reply, err := t.env.Submit(ctx, t.client, req)
	if err == nil {
		t.env.Conn.SaveLastRun(reply.Run)
	}
	return reply, err
}

// whileSupplied calls use, and ends it if a temporary cluster loses its nodes. It waits for a standing one that is unreachable.
func (t *Target) whileSupplied(ctx context.Context, use func(context.Context) error) error {
	if t.temporary != nil {
		return t.temporary.WhileSupplied(ctx, use)
	}
	ctx, stop := progress.OutlastOutages(ctx, t.env.UI, t.client)
	defer stop()
	return use(ctx)
}
