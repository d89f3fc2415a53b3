package proxy

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/network/federation"
	"github.com/sheaf-run/agent/internal/network/gossip"
	"github.com/sheaf-run/agent/sheaf"
)

// Regions connects the API to the other regions of the federation; see package federation.
type Regions interface {
	// Name returns this region's name in the federation.
	Name() string
	// List returns all regions, this one included, sorted by name.
	List() []federation.Region
	// To returns a transport to the API of a region's servers. It uses only the path and the query of a URL.
	To(region string) (http.RoundTripper, error)
}

// HeaderRoute explains why a request about a run was routed to a region, which prevents forwarding loops.
const HeaderRoute = "X-Sheaf-Asked"

// Values of HeaderRoute.
const (
	routeByName = "region" // the caller named this region: the request may be forwarded only to the home of a share
	RouteToHome = "home"   // another region considers this one the home of the run: the request is not forwarded again
)

// NoEndpointError returns the error for a request that matches no endpoint.
func NoEndpointError(r *http.Request, hint string) error {
	return sheaf.NotFound.New(sheaf.MsgUnknownRoute + r.Method + " " + r.URL.Path).WithHint(hint)
}

// SplitRegion splits the URL of a request for a region, /v1/region/eu/jobs, into the region and the URL of the endpoint there,
// /v1/jobs. For other URLs, it returns "" and the URL itself.
func SplitRegion(u *url.URL) (region string, endpoint *url.URL) {
	rest, ok := strings.CutPrefix(u.EscapedPath(), "/v1/region/")
	name, rest, named := strings.Cut(rest, "/")
	region, err := url.PathUnescape(name)
	if !ok || !named || region == "" || err != nil {
		return "", u
	}
	stripped := *u
	stripped.RawPath = "/v1/" + rest
	if rest == "livez" || rest == "readyz" { // the endpoints outside /v1/
		stripped.RawPath = "/" + rest
	}
	if stripped.Path, err = url.PathUnescape(stripped.RawPath); err != nil {
		return "", u
	}
	return region, &stripped
}

// ToRegion is a middleware that forwards requests below /v1/region/NAME/ to that region. Requests for this region go to next
// without the prefix.
func (p *Proxy) ToRegion(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		region, endpoint := SplitRegion(r.URL)
		switch {
		case region != "":
			if err := p.serveRegion(w, r, region, endpoint, next); err != nil {
				p.conf.WriteError(w, err)
			}
		case listsRegions(r.URL.Path) && p.needsFederatedServer(r):
			p.Forward(w, r, &upstream{Proxy: p, federated: true})
		default:
			next.ServeHTTP(w, r)
		}
	})
}

// serveRegion serves a request for an endpoint of a region. An error means that nothing was written.
func (p *Proxy) serveRegion(w http.ResponseWriter, r *http.Request, region string, endpoint *url.URL, next http.Handler) error {
	stripped := r.Clone(r.Context())
	stripped.URL, stripped.RequestURI = endpoint, endpoint.RequestURI()
	switch escaped, local := endpoint.EscapedPath(), p.IsLocalRegion(region); {
	case strings.HasPrefix(endpoint.Path, "/v1/region/") || path.Clean(escaped) != escaped:
		// The other region would redirect to a clean path, which is a path of this region.
		return sheaf.NotFound.Errorf("region %q has nothing at %s", region, endpoint.Path).WithField("path").
			WithHint("write /v1/region/NAME/ and the rest of an endpoint's path, for example /v1/region/eu/jobs")
	case local:
		if stripped.Header.Get(HeaderRoute) == "" {
			stripped.Header.Set(HeaderRoute, routeByName)
		}
		next.ServeHTTP(w, stripped)
	case p.conf.Regions != nil:
		transport, err := p.conf.Regions.To(region)
		if err != nil {
			return err
		}
		p.Forward(w, stripped, transport)
	case p.needsFederatedServer(r):
		p.Forward(w, r, &upstream{Proxy: p, federated: true})
	default:
		return sheaf.NotFound.Errorf("region %q is not known: this agent knows only its own region, %q", region, p.conf.Self().Region).
			WithField("region").
			WithHint("to join other regions, add a federation block with name and join to the configuration of every server")
	}
	return nil
}

// IsLocalRegion reports whether a name means this agent's region: its own name, or its name in the federation.
func (p *Proxy) IsLocalRegion(region string) bool {
	if region == p.conf.Self().Region {
		return true
	}
	if p.conf.Regions != nil {
		return region == p.conf.Regions.Name()
	}
	return slices.ContainsFunc(p.LocalServers(), func(m gossip.Member) bool { return m.Federation == region })
}

// RegionName returns the name of this agent's region in the federation, or its own name without one.
func (p *Proxy) RegionName() string {
	if p.conf.Regions != nil {
		return p.conf.Regions.Name()
	}
	for _, m := range p.LocalServers() {
		if inFederation(m) {
			return m.Federation
		}
	}
	return p.conf.Self().Region
}

// LocalServers returns the servers of this region that gossip knows.
func (p *Proxy) LocalServers() []gossip.Member {
	if p.conf.Gossip == nil {
		return nil
	}
	return p.conf.Gossip.Servers()
}

// needsFederatedServer reports whether this agent reaches other regions through a server of its own region, and the request has
// a hop left for that.
func (p *Proxy) needsFederatedServer(r *http.Request) bool {
	return p.conf.Regions == nil && len(r.Header.Values(HeaderForwardedBy)) < maxHops && slices.ContainsFunc(p.LocalServers(), inFederation)
}

func inFederation(m gossip.Member) bool { return m.Federation != "" }

// listsRegions reports whether a path belongs to an endpoint that lists regions.
func listsRegions(path string) bool { return path == "/v1/regions" || path == "/v1/regions/status" }

// MaxResponseBytes bounds a response of another agent that this one decodes itself: a plan, a token, or an error.
const MaxResponseBytes = 1 << 20

// NewRequest returns a request with the caller's token and a JSON body, for a transport that chooses the destination.
func NewRequest(ctx context.Context, method, path, secret string, body []byte) (*http.Request, error) {
	r, err := http.NewRequestWithContext(ctx, method, "http://agent"+path, bytes.NewReader(body))
	if err != nil {
		return nil, fmt.Errorf("create a request for another agent: %w", err)
	}
	if len(body) > 0 {
		r.Header.Set("Content-Type", "application/json")
	}
	if secret != "" {
		r.Header.Set(api.HeaderToken, secret)
	}
	return r, nil
}

// Response is the response of another region.
type Response struct {
	region string
	status int
	body   []byte
}

// CallRegion sends a request of this agent to another region, with the caller's token. An error means that there is no response.
func (p *Proxy) CallRegion(ctx context.Context, region, method, path, secret string, header http.Header, body []byte) (Response, error) {
	transport, err := p.conf.Regions.To(region)
	if err != nil {
		return Response{}, err
	}
	r, err := NewRequest(ctx, method, path, secret, body)
	if err != nil {
		return Response{}, err
	}
	maps.Copy(r.Header, header)
	p.conf.OnRequest(ctx, r.Header)
	resp, err := transport.RoundTrip(r)
	if err != nil {
		return Response{}, err
	}
	defer resp.Body.Close()
	if body, err = io.ReadAll(io.LimitReader(resp.Body, MaxResponseBytes)); err != nil {
		return Response{}, fmt.Errorf("read the response of region %q: %w", region, err)
	}
	return Response{region, resp.StatusCode, body}, nil
}

// Decode decodes the body into out, unless that is nil. For an error status, it returns the region's error as a *sheaf.Error.
func (r Response) Decode(out any) error {
	if r.status >= http.StatusBadRequest {
		remote := new(sheaf.Error)
		if json.Unmarshal(r.body, remote) != nil || remote.Class == "" {
			return sheaf.Unavailable.Errorf("region %q answered %s", r.region, http.StatusText(r.status)).WithHint(sheaf.HintTryAgain)
		}
		remote.Msg = fmt.Sprintf("region %q: %s", r.region, remote.Msg)
		return remote
	}
	if out == nil {
		return nil
	}
	if err := json.Unmarshal(r.body, out); err != nil {
		return fmt.Errorf("decode the response of region %q: %w", r.region, err)
	}
	return nil
}
