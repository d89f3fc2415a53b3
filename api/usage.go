package api

import (
	"context"
	"net/url"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// UsageQuery selects and groups daily sums of usage.
type UsageQuery struct {
	By []string // any of "day", "namespace" and "submitter"; default: namespace
	// Since and Until are the first and the last day, in UTC: "2026-12-31", or "30d" for the first of 30 days that end today.
	// The default is the last 30 days.
	Since, Until string
}

// Usage returns the usage of the client's namespace or, without one, of all that the caller may read.
func (c *Client) Usage(ctx context.Context, q UsageQuery) ([]sheaf.UsageSum, error) {
	params := url.Values{"by": {strings.Join(q.By, ",")}, "since": {q.Since}, "until": {q.Until}}
	sums, _, err := query[[]sheaf.UsageSum](ctx, c, "/v1/usage", Read{Params: params})
	return sums, err
}
