package api

import (
	"context"
	"net/http"
	"net/url"

	"github.com/sheaf-run/agent/sheaf"
)

// BootstrapRequest requests the cluster's first management token.
type BootstrapRequest struct {
	Secret string `json:"secret,omitempty"` // 36 to 128 letters; generated if empty
}

// NewToken is a token with its secret. The secret cannot be read again.
type NewToken struct {
	sheaf.Token
	Secret string `json:"secret"` // what callers send as the token
	// Missing lists the regions that do not have a global token yet, because they cannot be reached or are slow.
	Missing []string `json:"missing,omitempty"`
}

// TokenRequest describes a new token.
type TokenRequest struct {
	Name     string          `json:"name,omitempty"`     // for people
	Type     sheaf.TokenType `json:"type"`               // a management token may do everything
	Policies []string        `json:"policies,omitempty"` // names of a client token's policies
	TTL      sheaf.Duration  `json:"ttl,omitempty"`      // 0 means no expiry
	Global   bool            `json:"global,omitempty"`   // valid in every region of the federation
}

// ACLAuthority describes where access rules are written: policies, namespaces and global tokens.
type ACLAuthority struct {
	Region string `json:"region"` // the authoritative region's name in the federation
	Here   bool   `json:"here"`   // it is the responding region
	// Follows means that the rules of that region apply here. If not, this region writes its own.
	Follows     bool            `json:"follows"`
	Problem     string          `json:"problem,omitempty"`     // why it does not follow, or is behind
	Hint        string          `json:"hint,omitempty"`        // how to fix the problem
	Differences []ACLDifference `json:"differences,omitempty"` // what keeps it from following
}

// ACLDifference is a policy or namespace that keeps a region from following the authoritative one.
type ACLDifference struct {
	Kind string `json:"kind"` // "policy" or "namespace"
	Name string `json:"name"` // of the policy or namespace
	Why  string `json:"why"`  // how it differs
}

// PolicyRequest is a policy's content.
type PolicyRequest struct {
	Description string `json:"description,omitempty"` // for people
	Rules       string `json:"rules"`                 // HCL
}

// NamespaceRequest holds the settings of a namespace.
type NamespaceRequest struct {
	Description string `json:"description,omitempty"` // for people
}

// Changed holds the log index of a change.
type Changed struct {
	Index uint64 `json:"index"` // of the log entry
}

// ACLSelf describes the caller. Without a Token the caller is anonymous.
type ACLSelf struct {
	Token    *sheaf.Token   `json:"token,omitempty"`
	Policies []sheaf.Policy `json:"policies"` // with their rules
	// Capabilities lists the permissions in the namespace of the request, and those that hold everywhere.
	Capabilities []string `json:"capabilities"`
}

// BootstrapACL creates the cluster's first management token. An empty secret is generated. A second call returns a
// Conflict that explains how to reset the bootstrap.
func (c *Client) BootstrapACL(ctx context.Context, secret string) (NewToken, error) {
	return call[NewToken](ctx, c, http.MethodPost, "/v1/acl/bootstrap", nil, BootstrapRequest{secret})
}

// ACLSelf returns the identity that the agent sees for this client.
func (c *Client) ACLSelf(ctx context.Context) (ACLSelf, error) {
	return get[ACLSelf](ctx, c, "/v1/acl/self")
}

// Policies lists policies without their rules, a page at a time.
func (c *Client) Policies(ctx context.Context, r Read) ([]sheaf.Policy, Meta, error) {
	return query[[]sheaf.Policy](ctx, c, "/v1/acl/policies", r)
}

// Policy returns a policy with its rules.
func (c *Client) Policy(ctx context.Context, name string) (sheaf.Policy, error) {
	return get[sheaf.Policy](ctx, c, "/v1/acl/policy/"+url.PathEscape(name))
}

// PutPolicy creates or replaces a policy.
func (c *Client) PutPolicy(ctx context.Context, name string, p PolicyRequest) error {
	return c.send(ctx, http.MethodPut, "/v1/acl/policy/"+url.PathEscape(name), nil, p)
}

// DeletePolicy deletes a policy. Tokens that name it lose the permissions that it granted.
func (c *Client) DeletePolicy(ctx context.Context, name string) error {
	return c.send(ctx, http.MethodDelete, "/v1/acl/policy/"+url.PathEscape(name), nil, nil)
}

// Tokens lists tokens without their secrets, a page at a time.
func (c *Client) Tokens(ctx context.Context, r Read) ([]sheaf.Token, Meta, error) {
	return query[[]sheaf.Token](ctx, c, "/v1/acl/tokens", r)
}

// Token returns a token without its secret.
func (c *Client) Token(ctx context.Context, accessor string) (sheaf.Token, error) {
	return get[sheaf.Token](ctx, c, "/v1/acl/token/"+url.PathEscape(accessor))
}

// CreateToken creates a token. Only the reply contains its secret.
func (c *Client) CreateToken(ctx context.Context, t TokenRequest) (NewToken, error) {
	return call[NewToken](ctx, c, http.MethodPost, "/v1/acl/tokens", nil, t)
}

// DeleteToken deletes a token. Later requests with it are rejected, and its open streams end.
func (c *Client) DeleteToken(ctx context.Context, accessor string) error {
	return c.send(ctx, http.MethodDelete, "/v1/acl/token/"+url.PathEscape(accessor), nil, nil)
}

// RevokeHere deletes a token only in the responding region, also while the authoritative region cannot be reached. A
// global token stays valid in the other regions.
func (c *Client) RevokeHere(ctx context.Context, accessor string) error {
	return c.send(ctx, http.MethodDelete, "/v1/acl/token/"+url.PathEscape(accessor), url.Values{"local": {"true"}}, nil)
}

// ACLAuthority returns the region in which access rules are written.
func (c *Client) ACLAuthority(ctx context.Context) (ACLAuthority, error) {
	return get[ACLAuthority](ctx, c, "/v1/acl/authority")
}

// Namespaces lists the namespaces that the caller may see, a page at a time.
func (c *Client) Namespaces(ctx context.Context, r Read) ([]sheaf.Namespace, Meta, error) {
	return query[[]sheaf.Namespace](ctx, c, "/v1/namespaces", r)
}

// Namespace returns one namespace.
func (c *Client) Namespace(ctx context.Context, name string) (sheaf.Namespace, error) {
	return get[sheaf.Namespace](ctx, c, "/v1/namespace/"+url.PathEscape(name))
}

// PutNamespace creates or changes a namespace.
func (c *Client) PutNamespace(ctx context.Context, name string, n NamespaceRequest) error {
	return c.send(ctx, http.MethodPut, "/v1/namespace/"+url.PathEscape(name), nil, n)
}

// DeleteNamespace deletes a namespace with its secrets and finished runs. If a run is still active, it returns a
// Conflict that names the run.
func (c *Client) DeleteNamespace(ctx context.Context, name string) error {
	return c.send(ctx, http.MethodDelete, "/v1/namespace/"+url.PathEscape(name), nil, nil)
}
