package httpapi

import (
	"cmp"
	"context"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/network/membership"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

func (a *API) getMembership(ctx context.Context, in *struct{ ReadParams }) (*Body[api.Membership], error) {
	snap, headers, err := a.snapshotForRead(ctx, in.ReadParams,
		func(s *state.Snapshot) (uint64, <-chan struct{}) { return s.Index(), s.WatchMembers() })
	if err != nil {
		return nil, err
	}
	out := api.Membership{Tokens: []sheaf.ClusterToken{}}
	for t := range snap.ClusterTokens() {
		out.Tokens = append(out.Tokens, t.Public())
	}
	out.Members, err = a.Server.DescribeMembers(snap)
	return &Body[api.Membership]{headers, out}, err
}

func (a *API) createClusterToken(ctx context.Context, in *struct{ Body api.ClusterTokenRequest }) (*Body[api.NewClusterToken], error) {
	req := in.Body
	ttl, uses := membership.TokenDefaults(req.Role)
	token, text, err := a.Server.CreateClusterToken(ctx, req.Role, cmp.Or(time.Duration(req.TTL), ttl), cmp.Or(req.Uses, uint32(uses)))
	leader, _ := a.Server.Leader()
	return &Body[api.NewClusterToken]{Body: api.NewClusterToken{ClusterToken: token, Token: text, Address: leader}}, err
}

func (a *API) revokeClusterToken(ctx context.Context, in *struct {
	ID string `path:"cluster_token" maxLength:"64"`
}) (*struct{}, error) {
	return nil, a.Server.RevokeClusterToken(ctx, in.ID)
}

func (a *API) removeMember(ctx context.Context, in *struct {
	Name  string `path:"member" maxLength:"64"`
	Force bool   `query:"force" doc:"remove the machine even if it has work, or the only copies of outputs"`
}) (*Body[api.RemovedMember], error) {
	role, err := a.Server.RemoveMember(ctx, in.Name, in.Force)
	return &Body[api.RemovedMember]{Body: api.RemovedMember{Role: role}}, err
}
