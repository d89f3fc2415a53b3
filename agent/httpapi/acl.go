package httpapi

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/acl"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// maxPolicyBody fits a policy's rules, escaped as JSON.
const maxPolicyBody = 256 << 10

func (a *API) bootstrapACL(ctx context.Context, in *struct{ Body api.BootstrapRequest }) (*Body[api.NewToken], error) {
	if err := a.requireACLs(); err != nil {
		return nil, err
	}
	if err := admitError(ctx); err != nil {
		return nil, err
	}
	t, secret, err := a.Server.BootstrapACL(ctx, in.Body.Secret)
	return &Body[api.NewToken]{Body: api.NewToken{Token: t, Secret: secret}}, err
}

// selfACL returns the caller's identity. It needs no capability, but rejects invalid tokens.
func (a *API) selfACL(ctx context.Context, in *struct {
	Token  string `header:"X-Sheaf-Token" maxLength:"256"`
	Bearer string `header:"Authorization" maxLength:"300"`

	Namespace string `query:"namespace" maxLength:"64"`
}) (*Body[api.ACLSelf], error) {
	if err := a.requireACLs(); err != nil {
		return nil, err
	}
	who, err := a.identify(ctx, parseToken(in.Token, in.Bearer))
	if err != nil {
		return nil, err
	}
	return &Body[api.ACLSelf]{Body: api.ACLSelf{Token: who.token, Policies: who.policies,
		Capabilities: capabilities(who.acl, in.Namespace)}}, nil
}

// capabilities lists the caller's permissions in a namespace, or with "*" those in any namespace.
func capabilities(who *acl.ACL, namespace string) []string {
	all := []string{}
	for _, c := range append(slices.Clone(acl.Namespaced), acl.Global...) {
		if who.Allows(c, orDefault(namespace)) || namespace == "*" && who.AllowsSomewhere(c) {
			all = append(all, string(c))
		}
	}
	return all
}

func toAPIPolicy(p *state.Policy) sheaf.Policy {
	return sheaf.Policy{Name: p.Name, Description: p.Description, Rules: p.Rules, Modified: p.Modified}
}

func watchPolicies(s *state.Snapshot) (uint64, <-chan struct{}) { return s.Index(), s.WatchPolicies() }

func watchTokens(s *state.Snapshot) (uint64, <-chan struct{}) { return s.Index(), s.WatchTokens() }

func (a *API) listPolicies(ctx context.Context, in *struct {
	ReadParams
	PageParams
}) (*Body[[]sheaf.Policy], error) {
	snap, headers, err := a.snapshotForRead(ctx, in.ReadParams, watchPolicies)
	if err != nil {
		return nil, err
	}
	rows := func(yield func(sheaf.Policy) bool) {
		for p := range snap.Policies() {
			stub := toAPIPolicy(p)
			stub.Rules = ""
			if !yield(stub) {
				return
			}
		}
	}
	page, next, err := Page(ctx, in.PageParams, rows, func(p sheaf.Policy) string { return p.Name })
	headers.NextToken = next
	return &Body[[]sheaf.Policy]{headers, page}, err
}

// PolicyParams name a policy. Embedded parameters must be exported for huma to read them.
type PolicyParams struct {
	Name string `path:"name" maxLength:"64"`
}

func (a *API) getPolicy(ctx context.Context, in *struct {
	PolicyParams
	ReadParams
}) (*Body[sheaf.Policy], error) {
	snap, headers, err := a.snapshotForRead(ctx, in.ReadParams, watchPolicies)
	if err != nil {
		return nil, err
	}
	p := snap.Policy(in.Name)
	if p == nil {
		return nil, notFoundError("policy", in.Name, "`agent acl policy list` lists the policies")
	}
	return &Body[sheaf.Policy]{headers, toAPIPolicy(p)}, nil
}

func (a *API) putPolicy(ctx context.Context, in *struct {
	PolicyParams
	Body api.PolicyRequest
}) (*Body[api.Changed], error) {
	if a.ownedByAuthority("", false) {
		out := new(Body[api.Changed])
		return out, a.forwardToAuthority(ctx, http.MethodPut, "/v1/acl/policy/"+url.PathEscape(in.Name), in.Body, &out.Body)
	}
	if err := a.requireACLs(); err != nil {
		return nil, err
	}
	index, err := a.Server.PutPolicy(ctx, sheaf.Policy{Name: in.Name, Description: in.Body.Description, Rules: in.Body.Rules})
	return &Body[api.Changed]{Body: api.Changed{Index: index}}, err
}

func (a *API) deletePolicy(ctx context.Context, in *PolicyParams) (*struct{}, error) {
	from := a.Server.Snapshot().Authority() // a policy that is not here may be there
	if p := a.Server.Snapshot().Policy(in.Name); p != nil {
		from = p.From
	}
	if a.ownedByAuthority(from, true) {
		return nil, a.forwardToAuthority(ctx, http.MethodDelete, "/v1/acl/policy/"+url.PathEscape(in.Name), nil, nil)
	}
	if err := a.requireACLs(); err != nil {
		return nil, err
	}
	_, err := a.Server.DeletePolicy(ctx, in.Name)
	return nil, err
}

func (a *API) listTokens(ctx context.Context, in *struct {
	ReadParams
	PageParams
}) (*Body[[]sheaf.Token], error) {
	snap, headers, err := a.snapshotForRead(ctx, in.ReadParams, watchTokens)
	if err != nil {
		return nil, err
	}
	rows := func(yield func(sheaf.Token) bool) {
		for t := range snap.Tokens() {
			if !yield(t.Public()) {
				return
			}
		}
	}
	page, next, err := Page(ctx, in.PageParams, rows, func(t sheaf.Token) string { return t.Accessor })
	headers.NextToken = next
	return &Body[[]sheaf.Token]{headers, page}, err
}

// TokenParams name a token.
type TokenParams struct {
	Accessor string `path:"accessor" maxLength:"64"`
}

func (a *API) getToken(ctx context.Context, in *struct {
	TokenParams
	ReadParams
}) (*Body[sheaf.Token], error) {
	snap, headers, err := a.snapshotForRead(ctx, in.ReadParams, watchTokens)
	if err != nil {
		return nil, err
	}
	t := snap.Token(in.Accessor)
	if t == nil {
		return nil, notFoundError("token", in.Accessor, "`agent acl token list` lists the accessors")
	}
	return &Body[sheaf.Token]{headers, t.Public()}, nil
}

func (a *API) createToken(ctx context.Context, in *struct{ Body api.TokenRequest }) (*Body[api.NewToken], error) {
	if in.Body.Global && a.Server.AuthoritativeRegion() != "" {
		out := new(Body[api.NewToken])
		return out, a.forwardToAuthority(ctx, http.MethodPost, "/v1/acl/tokens", in.Body, &out.Body)
	}
	if err := a.requireACLs(); err != nil {
		return nil, err
	}
	t, secret, missing, err := a.Server.CreateToken(ctx,
		sheaf.Token{Name: in.Body.Name, Type: in.Body.Type, Policies: in.Body.Policies, Global: in.Body.Global}, time.Duration(in.Body.TTL))
	return &Body[api.NewToken]{Body: api.NewToken{Token: t, Secret: secret, Missing: missing}}, err
}

func (a *API) deleteToken(ctx context.Context, in *struct {
	TokenParams
	Local bool `query:"local" doc:"revoke a global token only in this region, also while the authoritative region cannot be reached"`
}) (*struct{}, error) {
	if !in.Local && a.tokenOwnedByAuthority(in.Accessor) {
		err := a.forwardToAuthority(ctx, http.MethodDelete, "/v1/acl/token/"+url.PathEscape(in.Accessor), nil, nil)
		var unavailable *sheaf.Error
		if errors.As(err, &unavailable) && unavailable.Class == sheaf.Unavailable {
			unavailable.Hint = "to revoke the token in this region alone: agent acl token delete -local " + in.Accessor
		}
		return nil, err
	}
	if err := a.requireACLs(); err != nil {
		return nil, err
	}
	_, err := a.Server.DeleteToken(ctx, in.Accessor)
	return nil, err
}
