package api

import (
	"context"
	"io"
	"net/url"
)

// Jobspec returns the job of a run as HCL.
func (c *Client) Jobspec(ctx context.Context, run string) (io.ReadCloser, error) {
	return c.open(ctx, runPath(run, "jobspec"), nil)
}

// Archive returns a ZIP file of the merged result. path is the name of an output and a directory within it, or "" for all outputs.
func (c *Client) Archive(ctx context.Context, run, path string) (io.ReadCloser, error) {
	return c.open(ctx, runPath(run, "archive"), url.Values{"path": {path}})
}

// NodeWork lists the runs on a node.
func (c *Client) NodeWork(ctx context.Context, node string) (NodeWork, error) {
	return get[NodeWork](ctx, c, "/v1/node/"+url.PathEscape(node)+"/work")
}
