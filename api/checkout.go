package api

import (
	"context"
	"io"
	"net/http"
)

// Checkout opens a tar archive with the inputs, the files and the command of a partition. The caller closes it.
func (c *Client) Checkout(ctx context.Context, run string, partition int) (io.ReadCloser, error) {
	resp, err := c.do(ctx, http.MethodGet, partitionPath(run, partition)+"/checkout", nil, nil, nil)
	if err != nil {
		return nil, err
	}
	return resp.Body, nil
}
