package api

import (
	"context"
	"net/http"
	"net/url"

	"github.com/sheaf-run/agent/sheaf"
)

// Nodes lists the clients, a page at a time.
func (c *Client) Nodes(ctx context.Context, r Read) ([]sheaf.Node, Meta, error) {
	var out []sheaf.Node
	m, err := c.get(ctx, "/v1/nodes", r, &out)
	return out, m, err
}

// Node returns one client. node is an ID, a unique prefix of an ID, or a name.
func (c *Client) Node(ctx context.Context, node string, r Read) (sheaf.Node, Meta, error) {
	var out sheaf.Node
	m, err := c.get(ctx, "/v1/node/"+url.PathEscape(node), r, &out)
	return out, m, err
}

// Members lists the agents in the gossip pool.
func (c *Client) Members(ctx context.Context) ([]Member, error) {
	var out []Member
	_, err := c.get(ctx, "/v1/agent/members", Read{}, &out)
	return out, err
}

// Self describes the agent that answers the request.
func (c *Client) Self(ctx context.Context) (Self, error) {
	var out Self
	_, err := c.get(ctx, "/v1/agent/self", Read{}, &out)
	return out, err
}

// State returns the index and digest of the state that the server has applied. Two servers at the same index have the
// same digest.
func (c *Client) State(ctx context.Context) (State, error) {
	var out State
	_, err := c.get(ctx, "/v1/agent/state", Read{}, &out)
	return out, err
}

// Health returns the agent's health.
func (c *Client) Health(ctx context.Context) (Health, error) {
	var out Health
	_, err := c.get(ctx, "/v1/agent/health", Read{}, &out)
	return out, err
}

// Leader returns the RPC address of the region's leader, or "" if there is none.
func (c *Client) Leader(ctx context.Context) (string, error) {
	var out string
	_, err := c.get(ctx, "/v1/status/leader", Read{}, &out)
	return out, err
}

// DrainNode starts or cancels the drain of a node, or changes its deadline.
func (c *Client) DrainNode(ctx context.Context, node string, req DrainRequest) (sheaf.DrainProgress, error) {
	var out sheaf.DrainProgress
	return out, c.send(ctx, http.MethodPost, "/v1/node/"+url.PathEscape(node)+"/drain", url.Values{}, req, &out)
}

// DrainProgress returns the progress of a node's drain.
func (c *Client) DrainProgress(ctx context.Context, node string, r Read) (sheaf.DrainProgress, Meta, error) {
	var out sheaf.DrainProgress
	m, err := c.get(ctx, "/v1/node/"+url.PathEscape(node)+"/drain", r, &out)
	return out, m, err
}

// SetEligibility sets whether a node gets new work.
func (c *Client) SetEligibility(ctx context.Context, node string, eligible bool) (sheaf.Node, error) {
	var out sheaf.Node
	return out, c.send(ctx, http.MethodPost, "/v1/node/"+url.PathEscape(node)+"/eligibility", url.Values{}, EligibilityRequest{eligible},
		&out)
}

// PurgeNode removes a node that is down. force removes it even if it has the only copy of some outputs.
func (c *Client) PurgeNode(ctx context.Context, node string, force bool) (sheaf.Node, error) {
	q := url.Values{}
	if force {
		q.Set("force", "true")
	}
	var out sheaf.Node
	return out, c.send(ctx, http.MethodDelete, "/v1/node/"+url.PathEscape(node), q, nil, &out)
}
