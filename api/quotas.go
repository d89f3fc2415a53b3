package api

import (
	"context"
	"net/http"
	"net/url"

	"github.com/sheaf-run/agent/sheaf"
)

func quotaPath(namespace string) string { return "/v1/quota/" + url.PathEscape(namespace) }

// Quotas lists the quota and the use of each namespace whose jobs the caller may read, by name.
func (c *Client) Quotas(ctx context.Context, r Read) ([]sheaf.QuotaStatus, Meta, error) {
	return query[[]sheaf.QuotaStatus](ctx, c, "/v1/quotas", r)
}

// Quota returns the quota and the use of a namespace.
func (c *Client) Quota(ctx context.Context, namespace string) (sheaf.QuotaStatus, error) {
	return get[sheaf.QuotaStatus](ctx, c, quotaPath(namespace))
}

// PutQuota replaces the quota of a namespace in one region.
func (c *Client) PutQuota(ctx context.Context, namespace string, q sheaf.Quota) (sheaf.QuotaStatus, error) {
	return call[sheaf.QuotaStatus](ctx, c, http.MethodPut, quotaPath(namespace), nil, q)
}

// DeleteQuota removes the quota of a namespace, if it has one.
func (c *Client) DeleteQuota(ctx context.Context, namespace string) error {
	return c.send(ctx, http.MethodDelete, quotaPath(namespace), nil, nil)
}
