package httpapi

import (
	"cmp"
	"context"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/acl"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

// PoolParams name a pool.
type PoolParams struct {
	Pool string `path:"pool" maxLength:"64"`
}

// readableNamespaces returns whether the caller may read the jobs of a namespace.
func readableNamespaces(ctx context.Context) func(string) bool {
	return func(namespace string) bool { return aclFrom(ctx).Allows(acl.ReadJobs, namespace) }
}

func (a *API) listPools(ctx context.Context, _ *struct{}) (*Body[[]sheaf.PoolStatus], error) {
	if err := a.verifyRead(ctx, false); err != nil {
		return nil, err
	}
	pools, err := a.Server.Pools(readableNamespaces(ctx))
	for i, p := range pools {
		pools[i] = visiblePool(ctx, a.Server.Snapshot(), p)
	}
	return &Body[[]sheaf.PoolStatus]{Body: pools}, err
}

func (a *API) getPool(ctx context.Context, in *struct {
	PoolParams
	Wait string `query:"wait" doc:"wait up to this time, at most 10m, while no work needs the pool"`
}) (*Body[sheaf.PoolStatus], error) {
	_, limit, err := ReadParams{Wait: cmp.Or(in.Wait, "0s")}.parse()
	if err == nil {
		err = a.verifyRead(ctx, false)
	}
	if err == nil && limit > 0 {
		err = a.awaitDemand(ctx, in.Pool, limit)
	}
	if err != nil {
		return nil, err
	}
	pool, err := a.Server.Pool(in.Pool, readableNamespaces(ctx))
	return &Body[sheaf.PoolStatus]{Body: visiblePool(ctx, a.Server.Snapshot(), pool)}, err
}

// awaitDemand waits until work needs a pool, or for a time.
func (a *API) awaitDemand(ctx context.Context, name string, limit time.Duration) error {
	// Runs change often, and their demand also changes with time alone, as when the delay before a retry ends.
	const minInterval, maxInterval = 20 * time.Millisecond, time.Second
	release, err := a.waits.acquire()
	if err != nil {
		return err
	}
	defer release()
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for ctx.Err() == nil {
		_, changed := a.Server.Snapshot().WatchRunsOf("*")
		_ = wait.Sleep(ctx, minInterval) // the loop ends then
		if pool, err := a.Server.Pool(name, readableNamespaces(ctx)); err != nil || pool.Needed > 0 || len(pool.Shapes) > 0 {
			return err
		}
		select {
		case <-changed:
		case <-time.After(maxInterval):
		case <-ctx.Done():
		}
	}
	return nil
}

func (a *API) putPool(ctx context.Context, in *struct {
	PoolParams
	Body sheaf.Pool
}) (*struct{}, error) {
	if in.Body.Name != in.Pool {
		return nil, sheaf.Invalid.Errorf("the body describes pool %.64q, and the path names %q", in.Body.Name, in.Pool).WithField("name")
	}
	return nil, a.Server.PutPool(ctx, in.Body)
}

func (a *API) deletePool(ctx context.Context, in *PoolParams) (*struct{}, error) {
	return nil, a.Server.DeletePool(ctx, in.Pool)
}

func (a *API) reportEnded(ctx context.Context, in *struct {
	PoolParams
	Body sheaf.EndedLaunch
}) (*struct{}, error) {
	return nil, a.Server.ReportEnded(ctx, in.Pool, in.Body)
}

func (a *API) reportLauncher(_ context.Context, in *struct {
	PoolParams
	Body sheaf.LauncherReport
}) (*struct{}, error) {
	return nil, a.Server.ReportLauncher(in.Pool, in.Body)
}

func (a *API) reportShape(ctx context.Context, in *struct {
	PoolParams
	Body sheaf.ShapeReport
}) (*struct{}, error) {
	return nil, a.Server.ReportShape(ctx, in.Pool, in.Body)
}

func (a *API) pullSecret(ctx context.Context, in *struct {
	PoolParams
	Body api.PullSecretRequest
}) (*Body[api.PullSecret], error) {
	if err := a.verifyRead(ctx, false); err != nil {
		return nil, err
	}
	value, err := a.Server.PullSecret(in.Pool, in.Body.Shape)
	return &Body[api.PullSecret]{Body: api.PullSecret{Value: string(value)}}, err
}
