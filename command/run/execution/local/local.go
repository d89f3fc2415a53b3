// Package local runs tasks in place, through an agent in this process.
package local

import (
	"context"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/command/job/pipeline"
	"github.com/sheaf-run/agent/command/run/execution"
	"github.com/sheaf-run/agent/command/run/request"
)

// Kind returns the row of this target.
func Kind(*pflag.FlagSet) execution.Kind {
	return execution.Kind{
		Traits: request.Traits{Name: "local", Local: true, Inherits: true},
		New: func(env execution.Env, req *request.Request, _ string) (execution.Target, error) {
			return &machine{env: env, req: req}, nil
		},
	}
}

// machine is this machine as a target.
type machine struct {
	env    execution.Env
	req    *request.Request
	shared sharedAgent // of a feed
}

func (m *machine) Open(context.Context) error { return nil }

func (m *machine) Close() { m.shared.close() }

func (m *machine) Concurrency() int { return localagent.Cores() / m.req.Tasks.Cores }

func (m *machine) NewRun(in execution.Inputs) execution.Run {
	r := &run{env: m.env, req: m.req, work: in.Work, out: in.Out, checkpoints: in.Checkpoints, done: in.State.Done}
	if m.req.Feed {
		r.shared = &m.shared
	}
	return r
}

func (m *machine) RunJobspec(ctx context.Context) error {
	req := m.req
	req.WarnIgnoredOnTarget(m.env.UI, m.env.Command)
	env, err := req.FlagEnv()
	if err != nil {
		return err
	}
	l := &pipeline.Local{UI: m.env.UI, Conn: m.env.Conn, Start: m.env.WithAgent, Dir: req.Output.Dir, Cores: req.Tasks.Jobs,
		Status: m.env.Status, Rerun: req.Resume.Rerun, Env: env, Bucket: req.Output.Bucket}
	if err := l.Load(ctx, m.env.Builder, req.Jobspec.File, req.Jobspec.Only); err != nil {
		return err
	}
	if req.Output.DryRun {
		return l.Plan(ctx)
	}
	return l.Run(ctx)
}
