package signin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// defaultInterval is the delay between polls if the provider names none, as in RFC 8628.
	defaultInterval = 5 * time.Second
	// maxReply fits the tokens of a user in thousands of groups.
	maxReply = 1 << 20
	// verifierPrefix begins a device code that carries its PKCE verifier, and a colon, before the provider's code. No server keeps it.
	verifierPrefix = "pkce:"
)

// Errors of [Provider.PollDevice] after which the caller polls again.
var (
	ErrPending  = errors.New("the user has not approved the sign-in yet")
	ErrSlowDown = fmt.Errorf("%w, and the polls are too frequent", ErrPending)
)

// StartDevice requests a device code.
func (p *Provider) StartDevice(ctx context.Context) (api.DeviceCode, error) {
	provider, err := p.discover(ctx)
	if err != nil {
		return api.DeviceCode{}, err
	}
	endpoint := provider.Endpoint().DeviceAuthURL
	if endpoint == "" {
		return api.DeviceCode{}, sheaf.Unsupported.Errorf("provider %q issues no device codes", p.Name).WithField("provider").
			WithHint("an administrator must enable the device authorization grant there")
	}
	var reply oauth2.DeviceAuthResponse
	scope := strings.Join(append([]string{oidc.ScopeOpenID}, p.Scopes...), " ")
	form, prefix := url.Values{"scope": {scope}}, ""
	err = p.post(ctx, endpoint, form, &reply)
	if hasCode(err, "invalid_request") { // it may require PKCE
		verifier := oauth2.GenerateVerifier()
		form.Set("code_challenge", oauth2.S256ChallengeFromVerifier(verifier))
		form.Set("code_challenge_method", "S256")
		prefix = verifierPrefix + verifier + ":"
		err = p.post(ctx, endpoint, form, &reply)
	}
	if err != nil {
		return api.DeviceCode{}, p.explain(err)
	}
	page := cmp.Or(reply.VerificationURIComplete, reply.VerificationURI)
	if !IsSecureURL(page) || reply.DeviceCode == "" || reply.Expiry.IsZero() { // the URL becomes a link
		return api.DeviceCode{}, p.unavailable(errors.New("its device code is incomplete, or its page has no HTTPS"))
	}
	return api.DeviceCode{Provider: p.Name, DeviceCode: prefix + reply.DeviceCode, UserCode: reply.UserCode, URL: page,
		Interval:  sheaf.Duration(cmp.Or(time.Duration(max(reply.Interval, 0))*time.Second, defaultInterval)),
		ExpiresIn: sheaf.Duration(time.Until(reply.Expiry).Round(time.Second))}, nil
}

// PollDevice returns the identity of the user who has approved a device code. Unlike package oauth2 it queries only once, since the
// next poll may go to another server.
func (p *Provider) PollDevice(ctx context.Context, code string) (Identity, error) {
	provider, err := p.discover(ctx)
	if err != nil {
		return Identity{}, err
	}
	var reply struct {
		IDToken     string `json:"id_token"`
		AccessToken string `json:"access_token"`
	}
	form := url.Values{"grant_type": {"urn:ietf:params:oauth:grant-type:device_code"}, "device_code": {code}}
	if rest, ok := strings.CutPrefix(code, verifierPrefix); ok {
		verifier, code, _ := strings.Cut(rest, ":")
		form.Set("code_verifier", verifier)
		form.Set("device_code", code)
	}
	if err := p.post(ctx, provider.Endpoint().TokenURL, form, &reply); err != nil {
		return Identity{}, p.explain(err)
	}
	c, err := p.verify(ctx, reply.IDToken, []string{p.ClientID})
	if err != nil {
		return Identity{}, err
	}
	if provider.UserInfoEndpoint() != "" {
		if err := p.addUserInfo(ctx, provider, reply.AccessToken, c); err != nil {
			return Identity{}, p.unavailable(err)
		}
	}
	return p.identify(c)
}

// addUserInfo adds the claims that some providers keep out of their ID tokens, and drops an address that their user info does not confirm.
func (p *Provider) addUserInfo(ctx context.Context, provider *oidc.Provider, accessToken string, c claims) error {
	missing := p.missingClaims(c)
	if len(missing) == 0 && !c.hasUnconfirmedEmail() {
		return nil
	}
	more, err := p.userInfo(ctx, provider, accessToken)
	if err == nil && more.first("sub") != c.first("sub") {
		err = errors.New("its user info is about another user")
	}
	if err != nil && len(missing) == 0 && !p.authorizesByEmail() {
		return nil // the address is only a name
	}
	if err != nil {
		return err
	}
	if c["email_verified"] == nil && more["email_verified"] != nil {
		missing = append(missing, "email_verified")
		if _, exists := more["email"]; exists { // it is this address that the flag is about
			missing = append(missing, "email")
		}
	}
	for _, name := range missing {
		c[name] = more[name]
	}
	return nil
}

func (p *Provider) userInfo(ctx context.Context, provider *oidc.Provider, accessToken string) (claims, error) {
	access := oauth2.StaticTokenSource(&oauth2.Token{AccessToken: accessToken})
	info, err := provider.UserInfo(oidc.ClientContext(ctx, p.client), access)
	if err != nil {
		return nil, err
	}
	c := claims{}
	return c, info.Claims(&c)
}

// oauthError is a provider's rejection of a request.
type oauthError struct {
	Code        string `json:"error"`
	Description string `json:"error_description"`
}

func (e *oauthError) Error() string { return strings.TrimSuffix(e.Code+": "+e.Description, ": ") }

func hasCode(err error, codes ...string) bool {
	e, ok := errors.AsType[*oauthError](err)
	return ok && slices.Contains(codes, e.Code)
}

// post sends a form as the configured client, and decodes the reply. A client with a secret is named in the header. Okta rejects a request
// that also names it in the body, and others require that.
func (p *Provider) post(ctx context.Context, endpoint string, form url.Values, reply any) error {
	if p.ClientSecret != "" {
		err := p.send(ctx, endpoint, form, reply)
		if !hasCode(err, "invalid_request", "invalid_client", "unauthorized_client") {
			return err
		}
	}
	named := maps.Clone(form)
	named.Set("client_id", p.ClientID)
	return p.send(ctx, endpoint, named, reply)
}

func (p *Provider) send(ctx context.Context, endpoint string, form url.Values, reply any) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, endpoint, strings.NewReader(form.Encode()))
	if err != nil {
		return p.unavailable(err)
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	req.Header.Set("Accept", "application/json")
	if p.ClientSecret != "" {
		req.SetBasicAuth(url.QueryEscape(p.ClientID), url.QueryEscape(p.ClientSecret))
	}
	resp, err := p.client.Do(req)
	if err != nil {
		return p.unavailable(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxReply))
	if err != nil {
		return p.unavailable(err)
	}
	var problem oauthError
	if json.Unmarshal(body, &problem) == nil && problem.Code != "" && resp.StatusCode < http.StatusInternalServerError {
		return &problem
	}
	if resp.StatusCode != http.StatusOK {
		return p.unavailable(fmt.Errorf("%s responded with %s", endpoint, resp.Status))
	}
	if err := json.Unmarshal(body, reply); err != nil {
		return p.unavailable(err)
	}
	return nil
}

// explain translates the error codes of OAuth.
func (p *Provider) explain(err error) error {
	rejection, ok := errors.AsType[*oauthError](err)
	if !ok {
		return err
	}
	switch rejection.Code {
	case "authorization_pending":
		return ErrPending
	case "slow_down":
		return ErrSlowDown
	case "access_denied", "authorization_declined":
		denial := sheaf.Denied.Errorf("the sign-in was denied at provider %q", p.Name).WithHint("sign in again")
		if rejection.Description != "" {
			denial.Msg += fmt.Sprintf(": %q", rejection.Description)
		}
		return denial
	case "invalid_grant": // Entra also responds so if a policy blocks the sign-in
		if rejection.Description != "" {
			return sheaf.NoIdentity.Errorf("provider %q rejects the sign-in: %q", p.Name, rejection.Error()).WithField("device_code").
				WithHint("sign in again; if that fails too, show this to the provider's administrator")
		}
		fallthrough
	case "expired_token", "bad_verification_code":
		return sheaf.NoIdentity.New("the device code has expired or was used").WithField("device_code").WithHint("sign in again")
	}
	return sheaf.Conflict.Errorf("provider %q rejects the request: %q", p.Name, rejection.Error()).
		WithField("provider").WithHint("an administrator must check client_id, client_secret_file and scopes in the servers' configuration")
}
