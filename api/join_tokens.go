package api

import (
	"context"
	"net/http"
	"net/url"

	"github.com/sheaf-run/agent/sheaf"
)

// JoinTokenRequest describes a token with which transient clients join a pool.
type JoinTokenRequest struct {
	Pool       string         `json:"pool"`                 // name of the pool that its clients join
	Namespaces []string       `json:"namespaces,omitempty"` // whose runs its clients execute; default: "default"
	TTL        sheaf.Duration `json:"ttl,omitempty"`        // how long clients may join; default: 24h
	// Servers are the RPC addresses (host:port) that its clients dial; default: those of all servers.
	Servers []string `json:"servers,omitempty"`
	// Shape, if set, admits only pods of the shape with this key.
	Shape string `json:"shape,omitempty" maxLength:"64"`
}

// NewJoinToken is a token that was just created.
type NewJoinToken struct {
	sheaf.JoinToken
	Token string `json:"token"` // for `agent pool join`; it is secret, and cannot be shown again
}

// CreateJoinToken creates a join token.
func (c *Client) CreateJoinToken(ctx context.Context, req JoinTokenRequest) (NewJoinToken, error) {
	return call[NewJoinToken](ctx, c, http.MethodPost, "/v1/join-tokens", nil, req)
}

// JoinTokens lists the join tokens without their secrets, a page at a time.
func (c *Client) JoinTokens(ctx context.Context, r Read) ([]sheaf.JoinToken, Meta, error) {
	return query[[]sheaf.JoinToken](ctx, c, "/v1/join-tokens", r)
}

// RevokeJoinToken deletes a join token, and disconnects the clients that have joined with it.
func (c *Client) RevokeJoinToken(ctx context.Context, id string) error {
	return c.send(ctx, http.MethodDelete, "/v1/join-token/"+url.PathEscape(id), nil, nil)
}
