// Package local runs tasks in place, through an agent in this process.
package local

import (
	"context"

	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/command/run/execution"
	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/target"
)

// New returns the executor of this machine.
func New(env target.Env, req *request.Request) execution.Executor {
	return &machine{env: env, req: req}
}

type machine struct {
	env    target.Env
	req    *request.Request
	shared sharedAgent // of a feed
}

func (m *machine) WhileOpen(_ context.Context, use func() error) error {
	defer m.shared.close()
	return use()
}

func (m *machine) Concurrency() int { return localagent.Cores() / m.req.Tasks.Cores }

func (m *machine) NewRun(in execution.Inputs) execution.Run {
	r := &run{env: m.env, req: m.req, work: in.Work, out: in.Out, checkpoints: in.Checkpoints, done: in.State.Done, onSubmit: in.OnSubmit}
	if m.req.Feed {
		r.shared = &m.shared
	}
	return r
}
