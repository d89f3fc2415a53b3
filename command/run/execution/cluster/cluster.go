// Package cluster runs the tasks of a command on the nodes of a cluster. That is a standing one, or a temporary one.
package cluster

import (
	"context"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/run/execution"
	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/target"
	"github.com/sheaf-run/agent/sheaf"
)

// New returns the executor of a target with nodes.
func New(env target.Env, req *request.Request, t target.Target) execution.Executor {
	return &executor{env: env, req: req, target: t, credentials: credentials{secrets: map[string]string{}}}
}

type executor struct {
	env    target.Env
	req    *request.Request
	target target.Target

	credentials credentials

	// WhileOpen sets these.
	conn      target.Connection
	temporary *target.TemporaryConnection // nil for a standing cluster
	client    *api.Client
	capacity  capacity
}

// WhileOpen returns an error if no node can run a task. The run would wait forever.
func (e *executor) WhileOpen(ctx context.Context, use func() error) error {
	return e.target.Connect(ctx, target.Work{NamesLast: true}, func(conn target.Connection) (err error) {
		e.conn, e.client = conn, conn.Client()
		e.temporary, _ = conn.(*target.TemporaryConnection)
		if e.temporary != nil && e.temporary.Target.ImageID != nil { // -resume compares it
			e.req.Image.ID = e.temporary.Target.ImageID()
		}
		if e.capacity, err = findCapacity(ctx, e.env.UI, e.client, e.req, e.namespace()); err != nil {
			return err
		}
		if !e.req.Remote.Detach {
			defer e.credentials.remove(ctx, e.env.UI, e.client, e.namespace())
		}
		return use()
	})
}

func (e *executor) Concurrency() int {
	if slots, ok := e.target.Slots(); ok {
		return slots
	}
	return max(e.capacity.slots, 1)
}

func (e *executor) namespace() string {
	if e.temporary != nil {
		return sheaf.DefaultNamespace
	}
	return e.env.Conn.Namespace()
}
