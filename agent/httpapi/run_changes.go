package httpapi

import (
	"context"
	"strings"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/server"
	"github.com/sheaf-run/agent/sheaf"
)

// changeRun changes how a run is scheduled.
func (a *API) changeRun(ctx context.Context, in *struct {
	RunParams
	Body api.ChangeRequest
}) (*Body[sheaf.RunStub], error) {
	c := server.RunChange{Paused: in.Body.Held, Priority: in.Body.Priority, Parallelism: in.Body.Parallelism}
	if in.Body.Evict && (c.Paused == nil || !*c.Paused) {
		return nil, sheaf.Invalid.New("evicted tasks would start again immediately").WithField("evict").WithHint("set held to true")
	}
	if c == (server.RunChange{}) {
		return nil, sheaf.Invalid.New("the request changes nothing").WithField("priority, parallelism, held").
			WithHint("set priority, parallelism or held")
	}
	reply, err := a.change(ctx, in.RunParams, c)
	if err == nil && in.Body.Evict {
		err = a.Server.Evict(reply.Body.ID)
	}
	return reply, err
}

func (a *API) change(ctx context.Context, in RunParams, c server.RunChange) (*Body[sheaf.RunStub], error) {
	r, err := a.findRun(ctx, a.Server.Snapshot(), in.Namespace, in.Job)
	if err != nil {
		return nil, err
	}
	// Without ACLs everybody may release any hold, so none needs protection.
	c.Management = c.Paused != nil && aclFrom(ctx).IsManagement() && (a.ACL || !*c.Paused)
	got, err := a.Server.Change(ctx, r.ID, c)
	if err != nil {
		return nil, err
	}
	return &Body[sheaf.RunStub]{Body: a.visibleRun(ctx, got.Run)}, nil
}

func (a *API) hold(ctx context.Context, in *RunParams) (*Body[sheaf.RunStub], error) {
	held := true
	return a.change(ctx, *in, server.RunChange{Paused: &held})
}

func (a *API) release(ctx context.Context, in *RunParams) (*Body[sheaf.RunStub], error) {
	held := false
	return a.change(ctx, *in, server.RunChange{Paused: &held})
}

// listEvaluations lists the evaluations in the leader's memory. They have no index to wait for.
func (a *API) listEvaluations(ctx context.Context, in *struct {
	PageParams
	Namespace string `query:"namespace" maxLength:"64"`
}) (*Body[[]sheaf.Evaluation], error) {
	callerACL := aclFrom(ctx)
	items := func(yield func(sheaf.Evaluation) bool) {
		for _, e := range a.Server.Evaluations() {
			if (in.Namespace == "*" || e.Namespace == orDefault(in.Namespace)) && callerACL.Allows(ReadJobs, e.Namespace) &&
				strings.HasPrefix(string(e.Run), in.Prefix) && !yield(e) {
				return
			}
		}
	}
	page, next, err := Page(ctx, in.PageParams, items, func(e sheaf.Evaluation) string { return string(e.Run) })
	return &Body[[]sheaf.Evaluation]{ReadHeaders{NextToken: next}, page}, err
}
