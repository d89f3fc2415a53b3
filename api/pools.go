package api

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

func poolPath(name string) string { return "/v1/pool/" + url.PathEscape(name) }

// PutPool creates or replaces a pool.
func (c *Client) PutPool(ctx context.Context, pool sheaf.Pool) error {
	return c.send(ctx, http.MethodPut, poolPath(pool.Name), nil, pool)
}

// Pool returns a pool with its demand.
func (c *Client) Pool(ctx context.Context, name string) (sheaf.PoolStatus, error) {
	return call[sheaf.PoolStatus](ctx, c, http.MethodGet, poolPath(name), nil, nil)
}

// AwaitDemand is [Client.Pool], but waits up to a time while no work needs the pool.
func (c *Client) AwaitDemand(ctx context.Context, name string, limit time.Duration) (sheaf.PoolStatus, error) {
	return call[sheaf.PoolStatus](ctx, c, http.MethodGet, poolPath(name), url.Values{"wait": {limit.String()}}, nil)
}

// Pools lists all pools with their demand, by name.
func (c *Client) Pools(ctx context.Context) ([]sheaf.PoolStatus, error) {
	return call[[]sheaf.PoolStatus](ctx, c, http.MethodGet, "/v1/pools", nil, nil)
}

// DeletePool deletes a pool. Its nodes and join tokens stay.
func (c *Client) DeletePool(ctx context.Context, name string) error {
	return c.send(ctx, http.MethodDelete, poolPath(name), nil, nil)
}

// ReportEnded tells the leader that a node of a pool is gone.
func (c *Client) ReportEnded(ctx context.Context, pool string, ended sheaf.EndedLaunch) error {
	return c.send(ctx, http.MethodPost, poolPath(pool)+"/ended", nil, ended)
}

// ReportLauncher tells the leader what the launcher of a pool is doing. The leader forgets a report after 90 seconds.
func (c *Client) ReportLauncher(ctx context.Context, pool string, report sheaf.LauncherReport) error {
	return c.send(ctx, http.MethodPut, poolPath(pool)+"/launcher", nil, report)
}

// ReportShape pins the image of the runs that wait for a shape of a pool's pods, or fails them.
func (c *Client) ReportShape(ctx context.Context, pool string, report sheaf.ShapeReport) error {
	return c.send(ctx, http.MethodPost, poolPath(pool)+"/shape", nil, report)
}

// PullSecretRequest names a shape of a pool's demand.
type PullSecretRequest struct {
	Shape string `json:"shape"` // its key
}

// PullSecret is the login for the registry of a shape's image.
type PullSecret struct {
	Value string `json:"value"` // user:password, or the JSON of a docker config
}

// PullSecret returns the registry_secret of the runs that need a shape of a pool's pods.
func (c *Client) PullSecret(ctx context.Context, pool, shape string) (PullSecret, error) {
	return call[PullSecret](ctx, c, http.MethodPost, poolPath(pool)+"/pull-secret", nil, PullSecretRequest{shape})
}
