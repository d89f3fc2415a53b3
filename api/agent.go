package api

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
)

// Peers returns the RPC addresses of the voters.
func (c *Client) Peers(ctx context.Context) ([]string, error) {
	return get[[]string](ctx, c, "/v1/status/peers")
}

// Metrics opens the agent's metrics in Prometheus' text format. The caller closes it.
func (c *Client) Metrics(ctx context.Context) (io.ReadCloser, error) {
	return c.open(ctx, "/v1/metrics", nil)
}

// OpenAPI returns the API's description, an OpenAPI document.
func (c *Client) OpenAPI(ctx context.Context) (json.RawMessage, error) {
	return get[json.RawMessage](ctx, c, "/v1/openapi.json")
}

// Alive fails unless the agent's process responds.
func (c *Client) Alive(ctx context.Context) error {
	return c.send(ctx, http.MethodGet, "/livez", nil, nil)
}

// Ready fails, with the reasons, unless the agent can do its work.
func (c *Client) Ready(ctx context.Context) error {
	return c.send(ctx, http.MethodGet, "/readyz", nil, nil)
}

// Members lists the agents in the gossip pool.
func (c *Client) Members(ctx context.Context) ([]Member, error) {
	return get[[]Member](ctx, c, "/v1/agent/members")
}

// Self describes the responding agent.
func (c *Client) Self(ctx context.Context) (Self, error) {
	return get[Self](ctx, c, "/v1/agent/self")
}

// State returns the index and digest of the state that the server has applied. Two servers at the same index have the
// same digest.
func (c *Client) State(ctx context.Context) (State, error) {
	return get[State](ctx, c, "/v1/agent/state")
}

// Health returns the agent's health.
func (c *Client) Health(ctx context.Context) (Health, error) {
	return get[Health](ctx, c, "/v1/agent/health")
}

// Leader returns the RPC address of the region's leader, or "" if there is none.
func (c *Client) Leader(ctx context.Context) (string, error) {
	return get[string](ctx, c, "/v1/status/leader")
}
