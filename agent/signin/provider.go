// Package signin verifies identities with OpenID Connect providers, and binds their claims to policies.
//
// It keeps nothing of a sign-in in progress, so any server can continue one. A provider is first contacted when somebody signs in.
// All methods may be called concurrently.
package signin

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"

	"github.com/sheaf-run/agent/sheaf"
)

const (
	// requestTimeout bounds a request to a provider, for which a user waits.
	requestTimeout = 10 * time.Second
	// maxConnections limits the load that callers without a token can put on a provider.
	maxConnections = 8
	// discoveryTTL is how long the endpoints and keys of a provider are cached. So long a key that it has withdrawn may still count.
	discoveryTTL = 5 * time.Minute
)

// Config describes a provider.
type Config struct {
	Name         string
	Issuer       string
	RootCAs      *x509.CertPool // nil for those of the system
	ClientID     string         // enables device codes
	ClientSecret string
	Scopes       []string // besides openid
	Audiences    []string // enable JWTs
	NameClaim    string   // "" for email, or else sub
	Rules        []Rule
	TTL          time.Duration // of tokens
	Global       bool          // tokens are valid in all regions
}

// Provider is an OpenID Connect provider.
type Provider struct {
	Config
	client    *http.Client
	discovery atomic.Pointer[discovery]
}

type discovery struct {
	*oidc.Provider
	expires time.Time
}

// New returns a provider without contacting it.
func New(conf Config) *Provider {
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{RootCAs: conf.RootCAs},
		MaxConnsPerHost: maxConnections, IdleConnTimeout: time.Minute}
	return &Provider{Config: conf, client: &http.Client{Transport: secureTransport{transport}, Timeout: requestTimeout}}
}

// IsSecureURL reports whether a URL has HTTPS, or HTTP on loopback.
func IsSecureURL(address string) bool {
	u, err := url.Parse(address)
	if err != nil || u.Host == "" {
		return false
	}
	return u.Scheme == "https" || u.Scheme == "http" && (u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback())
}

// secureTransport rejects plain HTTP, also if the provider names it in an endpoint or a redirect.
type secureTransport struct{ next http.RoundTripper }

func (t secureTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if !IsSecureURL(r.URL.String()) {
		return nil, errors.New("HTTPS is required")
	}
	return t.next.RoundTrip(r)
}

func (p *Provider) discover(ctx context.Context) (*oidc.Provider, error) {
	if d := p.discovery.Load(); d != nil && time.Now().Before(d.expires) {
		return d.Provider, nil
	}
	provider, err := oidc.NewProvider(oidc.ClientContext(ctx, p.client), p.Issuer)
	if err != nil {
		return nil, p.unavailable(err)
	}
	p.discovery.Store(&discovery{provider, time.Now().Add(discoveryTTL)})
	return provider, nil
}

func (p *Provider) unavailable(cause error) error {
	return sheaf.Unavailable.Errorf("cannot use provider %q", p.Name).WithCause(cause).WithField("provider").
		WithHint("try again; if the error stays, an administrator must check acl.oidc in the servers' configuration")
}

// VerifyJWT returns the identity in a JWT that the provider has issued for one of the audiences.
func (p *Provider) VerifyJWT(ctx context.Context, jwt string) (Identity, error) {
	claims, err := p.verify(ctx, jwt, p.Audiences)
	if err != nil {
		return Identity{}, err
	}
	return p.identify(claims)
}

// verify checks the signature, issuer, lifetime and audience of a JWT. An unknown key makes it fetch the provider's keys again.
func (p *Provider) verify(ctx context.Context, jwt string, audiences []string) (claims, error) {
	provider, err := p.discover(ctx)
	if err != nil {
		return nil, err
	}
	token, err := provider.Verifier(&oidc.Config{SkipClientIDCheck: true}).Verify(ctx, jwt)
	if expired, ok := errors.AsType[*oidc.TokenExpiredError](err); ok {
		return nil, sheaf.NoIdentity.Errorf("the JWT expired at %s", expired.Expiry.UTC().Format(time.RFC3339)).WithField("jwt").
			WithHint("request a new one right before you sign in")
	}
	if _, ok := errors.AsType[*url.Error](err); ok {
		return nil, p.unavailable(err)
	}
	if err != nil {
		return nil, sheaf.NoIdentity.Errorf("cannot verify the JWT with provider %q", p.Name).WithCause(err).WithField("jwt").
			WithHintf("request one from %s", p.Issuer)
	}
	if !slices.ContainsFunc(token.Audience, func(a string) bool { return slices.Contains(audiences, a) }) {
		return nil, sheaf.NoIdentity.Errorf("the JWT is for another audience: %q", strings.Join(token.Audience, ", ")).WithField("jwt").
			WithHintf("request one for audience %s", strings.Join(audiences, " or "))
	}
	c := claims{}
	if err := token.Claims(&c); err != nil {
		return nil, p.unavailable(err)
	}
	return c, nil
}
