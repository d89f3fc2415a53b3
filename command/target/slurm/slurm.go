// Package slurm runs tasks in place on the nodes of Slurm jobs. They get the caller's variables and umask from Slurm, as any job does.
package slurm

import (
	"context"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/run/execution"
	"github.com/sheaf-run/agent/command/run/execution/cluster"
	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/target/temporary"
	"github.com/sheaf-run/agent/command/term/ignored"
	"github.com/sheaf-run/agent/sheaf"
)

// name is the value of -on, and the name of the pool.
const name = "slurm"

// Kind adds the flags of this target, and returns its row.
func Kind(set *pflag.FlagSet) execution.Kind {
	f := new(flags)
	f.bind(set)
	return execution.Kind{
		Traits: request.Traits{Name: name, Remote: true, SharedFS: true, Inherits: true},
		Flags:  []string{"nodes", "walltime", "sbatch", "advertise"},
		New: func(env execution.Env, req *request.Request, _ string) (execution.Target, error) {
			if err := f.check(req.Failure.Timeout); err != nil {
				return nil, err
			}
			if f.allocation != nil {
				ignored.InSlurmJob.Warn(env.UI, env.Command)
			}
			s := &supplier{ui: env.UI, status: env.Status, req: req, flags: f}
			nodes := cluster.NewTemporary(env, req, temporary.Options{Supply: s.supply, ReportsWaiting: true})
			return &slurmTarget{env: env, cluster: nodes, supplier: s}, nil
		},
	}
}

// slurmTarget is a temporary cluster that knows its size before it has nodes, and releases them as soon as a command's run has ended.
type slurmTarget struct {
	env      execution.Env
	cluster  *cluster.Target
	supplier *supplier
}

func (t *slurmTarget) Open(ctx context.Context) error { return t.cluster.Open(ctx) }

func (t *slurmTarget) Close() { t.cluster.Close() }

func (t *slurmTarget) RunJobspec(ctx context.Context) error { return t.cluster.RunJobspec(ctx) }

func (t *slurmTarget) Concurrency() int {
	req := t.supplier.req
	p, _, _ := describePool(req, t.supplier.flags, nil) // Open reports the error
	return max(p.Max*(p.Node.Cores/req.Tasks.Cores), 1)
}

func (t *slurmTarget) NewRun(in execution.Inputs) execution.Run {
	if in.Work.Request.Feed { // its runs share the nodes
		return t.cluster.NewRun(in)
	}
	var shared []string
	if in.Out.Dir != nil {
		shared = append(shared, in.Out.Dir.Hidden(""))
	}
	if dir := in.Checkpoints.Dir(); dir != "" {
		shared = append(shared, dir)
	}
	t.supplier.sharedDirs.Store(&shared)
	return lastRun{t.cluster.NewRun(in), t}
}

// lastRun is a run after which the nodes stop, because its tasks write to directories that are removed next.
type lastRun struct {
	execution.Run
	owner *slurmTarget
}

func (r lastRun) Execute(ctx context.Context, job *sheaf.Job, follow execution.FollowFunc) (execution.Result, error) {
	defer r.owner.env.Linger(ctx)()
	defer r.owner.cluster.StopNodes()
	return r.Run.Execute(ctx, job, follow)
}
