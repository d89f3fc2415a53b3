package api

import (
	"context"
	"net/http"

	"github.com/sheaf-run/agent/sheaf"
)

// Copies reports which results and uploads have fewer than two copies, and why.
func (c *Client) Copies(ctx context.Context) (sheaf.CopyReport, error) {
	return call[sheaf.CopyReport](ctx, c, http.MethodGet, "/v1/copies", nil, nil)
}
