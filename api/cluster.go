package api

import (
	"context"
	"net/http"
	"net/url"

	"github.com/sheaf-run/agent/sheaf"
)

// Membership describes a cluster that signs its own certificates.
type Membership struct {
	Members []sheaf.ClusterMember `json:"members"` // its machines; in the authoritative region, also all regions
	Tokens  []sheaf.ClusterToken  `json:"tokens"`  // that admit members, without their secrets
}

// ClusterTokenRequest describes a token that admits members.
type ClusterTokenRequest struct {
	Role sheaf.MemberRole `json:"role"`           // client, server or region
	TTL  sheaf.Duration   `json:"ttl,omitempty"`  // default: 24h for clients, otherwise 1h
	Uses uint32           `json:"uses,omitempty"` // default: any number of clients, two servers, one region
}

// NewClusterToken is a token that was just created.
type NewClusterToken struct {
	sheaf.ClusterToken
	Token   string `json:"token"`   // for `agent cluster join`; it contains the secret
	Address string `json:"address"` // host and RPC port of a server to join at
}

// RemovedMember describes a machine that was removed.
type RemovedMember struct {
	Role sheaf.MemberRole `json:"role"` // a server still knows the cluster's keys
}

// Membership returns the members and their tokens. It is a Conflict in a cluster with a CA of its own.
func (c *Client) Membership(ctx context.Context, r Read) (Membership, Meta, error) {
	return query[Membership](ctx, c, "/v1/cluster", r)
}

// CreateClusterToken creates a token that admits members.
func (c *Client) CreateClusterToken(ctx context.Context, req ClusterTokenRequest) (NewClusterToken, error) {
	return call[NewClusterToken](ctx, c, http.MethodPost, "/v1/cluster/tokens", nil, req)
}

// RevokeClusterToken deletes such a token. Those who have joined with it stay.
func (c *Client) RevokeClusterToken(ctx context.Context, id string) error {
	return c.send(ctx, http.MethodDelete, "/v1/cluster/token/"+url.PathEscape(id), nil, nil)
}

// RemoveMember removes a machine from its cluster, unless it has work or the only copies of outputs.
func (c *Client) RemoveMember(ctx context.Context, name string) (RemovedMember, error) {
	return call[RemovedMember](ctx, c, http.MethodDelete, "/v1/cluster/member/"+url.PathEscape(name), nil, nil)
}

// ForceRemoveMember removes a machine from its cluster at once. Its outputs are lost.
func (c *Client) ForceRemoveMember(ctx context.Context, name string) (RemovedMember, error) {
	return call[RemovedMember](ctx, c, http.MethodDelete, "/v1/cluster/member/"+url.PathEscape(name), url.Values{"force": {"true"}}, nil)
}
