package httpapi

import (
	"cmp"
	"context"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// defaultJoinTTL covers a night in the queue of a batch scheduler.
const defaultJoinTTL = 24 * time.Hour

func (a *API) listJoinTokens(ctx context.Context, in *struct {
	ReadParams
	PageParams
}) (*Body[[]sheaf.JoinToken], error) {
	snap, headers, err := a.snapshotForRead(ctx, in.ReadParams,
		func(s *state.Snapshot) (uint64, <-chan struct{}) { return s.Index(), s.WatchJoinTokens() })
	if err != nil {
		return nil, err
	}
	nodes := map[string]int{}
	for n := range snap.Nodes() {
		if n.Transient != nil && n.Status == sheaf.NodeReady {
			nodes[n.Transient.Token]++
		}
	}
	tokens := func(yield func(sheaf.JoinToken) bool) {
		for x := range snap.JoinTokens() {
			token := x.Public()
			token.Nodes, token.Namespaces = nodes[x.ID], visibleNamespaces(ctx, snap, token.Namespaces)
			if !yield(token) {
				return
			}
		}
	}
	page, next, err := Page(ctx, in.PageParams, tokens, func(t sheaf.JoinToken) string { return t.ID })
	headers.NextToken = next
	return &Body[[]sheaf.JoinToken]{headers, page}, err
}

func (a *API) createJoinToken(ctx context.Context, in *struct{ Body api.JoinTokenRequest }) (*Body[api.NewJoinToken], error) {
	req := in.Body
	if len(req.Namespaces) == 0 {
		req.Namespaces = []string{sheaf.DefaultNamespace}
	}
	token, encoded, err := a.Server.CreateJoinToken(ctx, req.Pool, req.Shape, req.Namespaces, req.Servers,
		cmp.Or(time.Duration(req.TTL), defaultJoinTTL))
	return &Body[api.NewJoinToken]{Body: api.NewJoinToken{JoinToken: token, Token: encoded}}, err
}

func (a *API) revokeJoinToken(ctx context.Context, in *struct {
	ID string `path:"join_token" maxLength:"64"`
}) (*struct{}, error) {
	return nil, a.Server.RevokeJoinToken(ctx, in.ID)
}
