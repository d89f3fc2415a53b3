package api

import (
	"context"
	"net/http"
	"net/url"

	"github.com/sheaf-run/agent/sheaf"
)

// Nodes lists the clients, a page at a time.
func (c *Client) Nodes(ctx context.Context, r Read) ([]sheaf.Node, Meta, error) {
	return query[[]sheaf.Node](ctx, c, "/v1/nodes", r)
}

// Node returns one client. node is an ID, a unique prefix of an ID, or a name.
func (c *Client) Node(ctx context.Context, node string, r Read) (sheaf.Node, Meta, error) {
	return query[sheaf.Node](ctx, c, "/v1/node/"+url.PathEscape(node), r)
}

// DrainNode starts or cancels the drain of a node, or changes its deadline.
func (c *Client) DrainNode(ctx context.Context, node string, req DrainRequest) (sheaf.DrainProgress, error) {
	return call[sheaf.DrainProgress](ctx, c, http.MethodPost, "/v1/node/"+url.PathEscape(node)+"/drain", nil, req)
}

// DrainProgress returns the progress of a node's drain.
func (c *Client) DrainProgress(ctx context.Context, node string, r Read) (sheaf.DrainProgress, Meta, error) {
	return query[sheaf.DrainProgress](ctx, c, "/v1/node/"+url.PathEscape(node)+"/drain", r)
}

// SetEligibility sets whether a node gets new work.
func (c *Client) SetEligibility(ctx context.Context, node string, eligible bool) (sheaf.Node, error) {
	return call[sheaf.Node](ctx, c, http.MethodPost, "/v1/node/"+url.PathEscape(node)+"/eligibility", nil, EligibilityRequest{eligible})
}

// PurgeNode removes a node that is down. force removes it even if it has the only copy of some outputs.
func (c *Client) PurgeNode(ctx context.Context, node string, force bool) (sheaf.Node, error) {
	q := url.Values{}
	if force {
		q.Set("force", "true")
	}
	return call[sheaf.Node](ctx, c, http.MethodDelete, "/v1/node/"+url.PathEscape(node), q, nil)
}
