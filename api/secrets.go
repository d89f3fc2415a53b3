package api

import (
	"context"
	"net/http"
	"net/url"

	"github.com/sheaf-run/agent/sheaf"
)

// SecretPut sets the value of a secret, its grants, or both. A value cannot be read back.
type SecretPut struct {
	Value []byte `json:"value,omitempty"` // base64 in JSON; if omitted, the value does not change
	// Jobs are name patterns of the jobs that may use the secret. If omitted, the patterns do not change; a new secret
	// is then available to every job of its namespace.
	Jobs []string `json:"jobs,omitempty"`
}

// SecretsResealed has the number of secrets that were sealed with an older key.
type SecretsResealed struct {
	Resealed int `json:"resealed"` // secrets that now use the newest key
}

func secretPath(name string) string { return "/v1/secret/" + url.PathEscape(name) }

func namespaceParams(namespace string) url.Values {
	q := url.Values{}
	if namespace != "" {
		q.Set("namespace", namespace)
	}
	return q
}

// withNamespace returns a copy of the parameters with a namespace, unless that is "".
func (r Read) withNamespace(namespace string) url.Values {
	q := r.values()
	setIfNotEmpty(q, "namespace", namespace)
	return q
}

// Secrets lists the secrets of a namespace, a page at a time; "*" lists those of every namespace that the token
// allows.
func (c *Client) Secrets(ctx context.Context, namespace string, r Read) ([]sheaf.SecretStub, Meta, error) {
	r.Params = r.withNamespace(namespace)
	return query[[]sheaf.SecretStub](ctx, c, "/v1/secrets", r)
}

// Secret returns the metadata of one secret.
func (c *Client) Secret(ctx context.Context, namespace, name string, r Read) (sheaf.SecretStub, Meta, error) {
	r.Params = namespaceParams(namespace)
	return query[sheaf.SecretStub](ctx, c, secretPath(name), r)
}

// PutSecret creates or changes a secret.
func (c *Client) PutSecret(ctx context.Context, namespace, name string, put SecretPut) (sheaf.SecretStub, error) {
	return call[sheaf.SecretStub](ctx, c, http.MethodPut, secretPath(name), namespaceParams(namespace), put)
}

// DeleteSecret deletes a secret. Runs that already received it keep it.
func (c *Client) DeleteSecret(ctx context.Context, namespace, name string) error {
	return c.send(ctx, http.MethodDelete, secretPath(name), namespaceParams(namespace), nil)
}

// ResealSecrets makes the leader seal all secrets with its newest key.
func (c *Client) ResealSecrets(ctx context.Context) (SecretsResealed, error) {
	return call[SecretsResealed](ctx, c, http.MethodPost, "/v1/secrets/reseal", nil, nil)
}
