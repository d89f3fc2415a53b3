package httpapi

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/agent/signin"
	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

// maxTokensPerName keeps one identity that signs in repeatedly from using up the cluster's 10,000 tokens.
const maxTokensPerName = 1000

func describeProvider(p *signin.Provider) api.SignInProvider {
	return api.SignInProvider{Name: p.Name, Device: p.ClientID != "", JWT: len(p.Audiences) > 0}
}

func (a *API) listProviders(context.Context, *struct{}) (*Body[[]api.SignInProvider], error) {
	list := []api.SignInProvider{}
	for _, p := range a.Providers {
		list = append(list, describeProvider(p))
	}
	return &Body[[]api.SignInProvider]{Body: list}, nil
}

// findProvider returns the provider with that name, or else the only one, among those for device codes or for JWTs.
func (a *API) findProvider(ctx context.Context, name string, device bool) (*signin.Provider, error) {
	if err := a.requireACLs(); err != nil {
		return nil, err
	}
	var found []*signin.Provider
	var names []string
	for _, p := range a.Providers {
		if d := describeProvider(p); device && d.Device || !device && d.JWT {
			found, names = append(found, p), append(names, p.Name)
		}
	}
	method, setting := "JWTs", "audiences"
	if device {
		method, setting = "device codes", "client_id"
	}
	if name == "" && len(names) == 1 {
		name = names[0]
	}
	i, hint := slices.Index(names, name), "set -provider to one of: "+strings.Join(names, ", ")
	switch {
	case len(found) == 0:
		return nil, sheaf.Conflict.Errorf("this cluster has no provider for %s", method).WithField("provider").
			WithHintf("an administrator can add acl.oidc with %s to the configuration of every server", setting)
	case name == "":
		return nil, sheaf.Invalid.Errorf("this cluster has several providers for %s", method).WithField("provider").WithHint(hint)
	case i < 0:
		return nil, sheaf.NotFound.Errorf("there is no provider %q for %s", name, method).WithField("provider").WithHint(hint)
	}
	auditEntryFrom(ctx).setObject("provider", name, "")
	return found[i], nil
}

func (a *API) startLogin(ctx context.Context, in *struct{ Body api.DeviceRequest }) (*Body[api.DeviceCode], error) {
	p, err := a.findProvider(ctx, in.Body.Provider, true)
	if err != nil {
		return nil, err
	}
	code, err := p.StartDevice(ctx)
	auditEntryFrom(ctx).pending = err == nil // anybody could fill the audit log with these
	return &Body[api.DeviceCode]{Body: code}, err
}

func (a *API) login(ctx context.Context, in *struct{ Body api.LoginRequest }) (*Body[api.LoginReply], error) {
	req, entry := in.Body, auditEntryFrom(ctx)
	if (req.DeviceCode == "") == (req.JWT == "") {
		return nil, sheaf.Invalid.New("the request needs either device_code or jwt").WithField("jwt").
			WithHint("POST /v1/acl/login/device returns a device code")
	}
	p, err := a.findProvider(ctx, req.Provider, req.JWT == "")
	if err != nil {
		return nil, err
	}
	var id signin.Identity
	if req.JWT != "" {
		id, err = p.VerifyJWT(ctx, req.JWT)
	} else {
		id, err = p.PollDevice(ctx, req.DeviceCode)
	}
	if errors.Is(err, signin.ErrPending) {
		entry.pending = true
		return &Body[api.LoginReply]{Body: api.LoginReply{SlowDown: errors.Is(err, signin.ErrSlowDown)}}, nil
	}
	entry.TokenName = id.Name
	if err != nil {
		return nil, err
	}
	if err := a.checkIdentity(id); err != nil {
		return nil, err
	}
	if id.UnconfirmedEmail {
		a.Logger.Warn("granted policies by an email address that the provider has not verified: match sub or groups in acl.oidc instead",
			"provider", p.Name, "name", id.Name)
	}
	token := sheaf.Token{Name: id.Name, Type: sheaf.TokenClient, Policies: id.Policies, Global: p.Global}
	token, secret, missing, err := a.Server.CreateToken(ctx, token, p.TTL)
	if err != nil {
		return nil, err
	}
	entry.setObject("token", token.Accessor, "")
	return &Body[api.LoginReply]{Body: api.LoginReply{Token: &api.NewToken{Token: token, Secret: secret, Missing: missing}}}, nil
}

// checkIdentity returns why an identity gets no token. A missing policy is not left out: it may be meant to deny something.
func (a *API) checkIdentity(id signin.Identity) error {
	snap, tokens := a.Server.Snapshot(), 0
	for _, name := range id.Policies {
		if snap.Policy(name) == nil {
			return sheaf.Conflict.Errorf("a rule grants policy %q, which does not exist", name).
				WithHint("an administrator must create it with `agent acl policy apply`, or correct acl.oidc in the servers' configuration")
		}
	}
	for t := range snap.Tokens() {
		if t.Name == id.Name {
			tokens++
		}
	}
	if tokens >= maxTokensPerName {
		return sheaf.TooLarge.Errorf("%q has too many tokens", id.Name).WithLimitf("%d", maxTokensPerName).
			WithHint("use each token until it expires, or have an administrator lower the provider's ttl")
	}
	return nil
}
