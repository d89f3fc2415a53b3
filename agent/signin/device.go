package signin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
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
	if err := p.post(ctx, endpoint, url.Values{"scope": {scope}}, &reply); err != nil {
		return api.DeviceCode{}, err
	}
	page := cmp.Or(reply.VerificationURIComplete, reply.VerificationURI)
	if !IsSecureURL(page) || reply.DeviceCode == "" || reply.Expiry.IsZero() { // the URL becomes a link
		return api.DeviceCode{}, p.unavailable(errors.New("its device code is incomplete, or its page has no HTTPS"))
	}
	return api.DeviceCode{Provider: p.Name, DeviceCode: reply.DeviceCode, UserCode: reply.UserCode, URL: page,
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
	if err := p.post(ctx, provider.Endpoint().TokenURL, form, &reply); err != nil {
		return Identity{}, err
	}
	c, err := p.verify(ctx, reply.IDToken, []string{p.ClientID})
	if err != nil {
		return Identity{}, err
	}
	if missing := p.missingClaims(c); len(missing) > 0 && provider.UserInfoEndpoint() != "" { // some keep them out of ID tokens
		access := oauth2.StaticTokenSource(&oauth2.Token{AccessToken: reply.AccessToken})
		info, err := provider.UserInfo(oidc.ClientContext(ctx, p.client), access)
		more := claims{}
		if err == nil {
			err = info.Claims(&more)
		}
		if err == nil && more.first("sub") != c.first("sub") {
			err = errors.New("its user info is about another user")
		}
		if err != nil {
			return Identity{}, p.unavailable(err)
		}
		for _, name := range missing {
			c[name] = more[name]
		}
	}
	return p.identify(c)
}

// post sends a form as the configured client, and decodes the reply.
func (p *Provider) post(ctx context.Context, endpoint string, form url.Values, reply any) error {
	form.Set("client_id", p.ClientID)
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
	var problem struct {
		Code        string `json:"error"`
		Description string `json:"error_description"`
	}
	if json.Unmarshal(body, &problem) == nil && problem.Code != "" && resp.StatusCode < http.StatusInternalServerError {
		return p.rejection(problem.Code, problem.Description)
	}
	if resp.StatusCode != http.StatusOK {
		return p.unavailable(fmt.Errorf("%s responded with %s", endpoint, resp.Status))
	}
	if err := json.Unmarshal(body, reply); err != nil {
		return p.unavailable(err)
	}
	return nil
}

// rejection translates an error code of OAuth.
func (p *Provider) rejection(code, description string) error {
	switch code {
	case "authorization_pending":
		return ErrPending
	case "slow_down":
		return ErrSlowDown
	case "access_denied":
		return sheaf.Denied.Errorf("the sign-in was denied at provider %q", p.Name).WithHint("sign in again")
	case "expired_token", "invalid_grant":
		return sheaf.NoIdentity.New("the device code has expired or was used").WithField("device_code").WithHint("sign in again")
	}
	return sheaf.Conflict.Errorf("provider %q rejects the request: %q", p.Name, strings.TrimSuffix(code+": "+description, ": ")).
		WithField("provider").WithHint("an administrator must check client_id, client_secret_file and scopes in the servers' configuration")
}
