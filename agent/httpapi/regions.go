package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/federation"
	"github.com/sheaf-run/agent/internal/gossip"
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

// regional splits the URL of a request for a region, /v1/region/eu/jobs, into the region and the URL of the endpoint
// there, /v1/jobs. For other URLs, it returns "" and the URL itself.
func regional(u *url.URL) (region string, endpoint *url.URL) {
	rest, ok := strings.CutPrefix(u.EscapedPath(), "/v1/region/")
	name, rest, named := strings.Cut(rest, "/")
	region, err := url.PathUnescape(name)
	if !ok || !named || region == "" || err != nil {
		return "", u
	}
	below := "/v1/" + rest
	if rest == "livez" || rest == "readyz" { // the endpoints outside /v1/
		below = "/" + rest
	}
	there := *u
	there.RawPath = below
	if there.Path, err = url.PathUnescape(below); err != nil {
		return "", u
	}
	return region, &there
}

// endpointOf returns the path of the endpoint that a URL means, in whatever region.
func endpointOf(u *url.URL) string {
	_, endpoint := regional(u)
	return endpoint.Path
}

// inRegion serves the paths below /v1/region/NAME/, by passing requests to that region. It alone checks the caller's
// rights.
func (a *API) inRegion(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		region, endpoint := regional(r.URL)
		if region == "" {
			if by := a.federated(r); by != nil && ofRegions(r.URL.Path) {
				a.pass(w, r, by)
				return
			}
			next.ServeHTTP(w, r)
			return
		}
		there := r.Clone(r.Context())
		there.URL, there.RequestURI = endpoint, endpoint.RequestURI()
		if err := a.toRegion(w, r, there, region, next); err != nil {
			writeProblem(w, a.log, err)
		}
	})
}

// toRegion serves r, a request for a region; there is the same request as that region gets it. An error means that
// nothing was written.
func (a *API) toRegion(w http.ResponseWriter, r, there *http.Request, region string, next http.Handler) error {
	switch clean := there.URL.EscapedPath(); {
	case strings.HasPrefix(there.URL.Path, "/v1/region/") || path.Clean(clean) != clean:
		// The other region would redirect to a clean path, which is a path of this region.
		return sheaf.NotFound.Errorf("region %q has nothing at %s", region, there.URL.Path).WithField("path").
			WithHint("write /v1/region/NAME/ and the rest of an endpoint's path, for example /v1/region/eu/jobs")
	case a.isOwn(region) && here(there.URL.Path) && r.Header.Get(forwardedBy) != "":
		// An agent of an earlier version passed on a request that concerns itself. The answer is the one that it would give
		// alone, so that the caller asks it again at the path without a region.
		return sheaf.NotFound.New("there is nothing at " + r.Method + " " + r.URL.Path).
			WithHint("the agent is of an earlier version: send the request to " + there.URL.Path)
	case a.isOwn(region):
		if there.Header.Get(askedAs) == "" {
			there.Header.Set(askedAs, asRegion)
		}
		next.ServeHTTP(w, there)
		return nil
	case a.Regions != nil:
		by, err := a.Regions.To(region)
		if err != nil {
			return err
		}
		a.pass(w, there, by)
		return nil
	}
	by := a.federated(r)
	if by == nil {
		return sheaf.NotFound.Errorf("region %q is not known: this agent knows only its own region, %q", region, a.Self().Region).
			WithField("region").
			WithHint("to join other regions, add a federation block with name and join to the configuration of every server")
	}
	a.pass(w, r, by)
	return nil
}

// isOwn reports whether a name means this agent's region: its own name, or its name in the federation.
func (a *API) isOwn(region string) bool {
	if region == a.Self().Region || a.Regions != nil && region == a.Regions.Name() {
		return true
	}
	return a.Regions == nil && slices.ContainsFunc(a.serversNearby(), func(m gossip.Member) bool { return m.Federation == region })
}

// regionName returns the name of this agent's region in the federation, or its own name without one.
func (a *API) regionName() string {
	if a.Regions != nil {
		return a.Regions.Name()
	}
	for _, m := range a.serversNearby() {
		if m.Federation != "" {
			return m.Federation
		}
	}
	return a.Self().Region
}

// serversNearby returns the servers of this region that gossip knows.
func (a *API) serversNearby() []gossip.Member {
	if a.Gossip == nil {
		return nil
	}
	return a.Gossip.Servers()
}

// federated returns a transport to the servers of this region that connect to other regions, or nil if this agent does
// so itself, if no server does, or if the request was passed on too often.
func (a *API) federated(r *http.Request) http.RoundTripper {
	if a.Regions != nil || len(r.Header.Values(forwardedBy)) >= maxPassed || !slices.ContainsFunc(a.serversNearby(), inFederation) {
		return nil
	}
	return &upstream{api: a, federated: true}
}

func inFederation(m gossip.Member) bool { return m.Federation != "" }

// ofRegions reports whether a path is of an endpoint that lists regions.
func ofRegions(path string) bool { return path == "/v1/regions" || path == "/v1/regions/status" }

func (a *API) regionNames(_ context.Context, _ *struct{}) (*Body[[]string], error) {
	if a.Regions == nil {
		return &Body[[]string]{Body: []string{a.Self().Region}}, nil
	}
	names := []string{}
	for _, x := range a.Regions.List() {
		names = append(names, x.Name)
	}
	return &Body[[]string]{Body: names}, nil
}

func (a *API) regionStatus(ctx context.Context, _ *struct{}) (*Body[[]api.Region], error) {
	out := []api.Region{}
	if a.Regions != nil {
		refused := a.notAccepted(ctx)
		for _, x := range a.Regions.List() {
			r := showRegion(x)
			r.NotAccepted = refused[x.Name]
			if own := a.Self().Region; !x.Self && x.Name == own {
				r.Problem = fmt.Sprintf("requests from here do not get there, because this region calls itself %q, too", own)
			}
			out = append(out, r)
		}
		return &Body[[]api.Region]{Body: out}, nil
	}
	own := api.Region{Name: a.Self().Region, OwnName: a.Self().Region, Here: true, Reachable: true, Servers: []api.RegionServer{}}
	leader, _ := a.Server.Leader()
	for _, m := range a.serversNearby() {
		own.Cluster = m.Cluster
		own.Servers = append(own.Servers,
			api.RegionServer{Name: m.Name, Address: m.Address, Version: m.Version, Reachable: true, Leader: m.Address == leader})
	}
	return &Body[[]api.Region]{Body: append(out, own)}, nil
}

func showRegion(x federation.Region) api.Region {
	r := api.Region{
		Name: x.Name, OwnName: x.Region, Cluster: x.Cluster, Here: x.Self, Reachable: x.Reachable,
		RoundTripMs: float64(x.RoundTrip.Microseconds()) / 1000, Problem: x.Problem(), Servers: []api.RegionServer{},
	}
	if !x.Heard.IsZero() {
		r.Heard = &x.Heard
	}
	for _, s := range x.Servers {
		r.Servers = append(r.Servers, api.RegionServer(s))
	}
	return r
}
