// Package containerd runs tasks in this machine's containerd.
package containerd

import (
	"context"

	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/command/run/execution"
	"github.com/sheaf-run/agent/command/run/execution/cluster"
	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/target/temporary"
	"github.com/sheaf-run/agent/sheaf"
)

// Kind is the target of a local run with -image, if this machine has only containerd. Its tasks get copies, as on a cluster, so that the
// user owns the files that they write whoever the image's user is.
var Kind = execution.Kind{
	Traits: request.Traits{Name: request.Containerd},
	New: func(env execution.Env, req *request.Request, _ string) (execution.Target, error) {
		return cluster.NewTemporary(env, req, temporary.Options{Driver: request.Containerd, Supply: supplyNothing}), nil
	},
}

// supplyNothing adds no nodes: the client in this process runs the tasks.
func supplyNothing(ctx context.Context, _ *localagent.Agent, _ []*sheaf.Job, ready func()) error {
	ready()
	<-ctx.Done()
	return ctx.Err()
}
