package httpapi

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sheaf-run/agent/agent/httpapi/proxy"
	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/network/federation"
	"github.com/sheaf-run/agent/internal/network/gossip"
	"github.com/sheaf-run/agent/sheaf"
)

// forgetTimeout bounds how long another server may take to forget a region, or to list the rejected ones.
const forgetTimeout = 2 * time.Second

// acceptRegion accepts that a region continues from a restored snapshot, or as another cluster.
func (a *API) acceptRegion(ctx context.Context, in *struct{ Body api.RegionRequest }) (*struct{}, error) {
	if _, err := a.otherRegion(in.Body.Region); err != nil {
		return nil, err
	}
	return &struct{}{}, a.Server.AcceptRegion(ctx, in.Body.Region)
}

// otherRegion returns a region of the federation. It fails for this one, and for names that nobody uses.
func (a *API) otherRegion(name string) (federation.Region, error) {
	if err := sheaf.CheckName("region", name); err != nil {
		return federation.Region{}, err
	}
	if a.proxy.IsLocalRegion(name) {
		return federation.Region{}, sheaf.Conflict.Errorf("region %q is this one", name).WithField("region").
			WithHint("send the request to another region, with -region")
	}
	var names []string
	if a.Regions != nil {
		for _, x := range a.Regions.List() {
			if x.Name == name {
				return x, nil
			}
			names = append(names, x.Name)
		}
	}
	if _, known := a.Server.RegionClaims(name); known {
		return federation.Region{Name: name}, nil
	}
	return federation.Region{}, sheaf.NotFound.Errorf("region %q is not known", name).WithField("region").
		WithHint("known: " + strings.Join(names, ", "))
}

// removeRegion ends all claims of a region permanently, and makes the servers of this one forget it.
func (a *API) removeRegion(ctx context.Context, in *struct{ Body api.RegionRemoval }) (*Body[api.RegionClaims], error) {
	x, err := a.otherRegion(in.Body.Region)
	isMember := a.Server.Snapshot().Member(sheaf.MemberRegion, in.Body.Region) != nil
	if sheaf.ClassOf(err) == sheaf.NotFound && (isMember || in.Body.Region == a.Server.AuthoritativeRegion()) {
		x.Name, err = in.Body.Region, nil // it has joined and never started, or only other servers still know it
	}
	if err != nil {
		return nil, err
	}
	if x.Reachable {
		if err := a.Server.CheckDistrust(x.Name); err != nil {
			return nil, err
		}
		if !in.Body.Force {
			return nil, sheaf.Conflict.Errorf("region %q can still be reached", x.Name).WithField("region").
				WithHint("stop its servers, or cut it off with -force")
		}
	}
	claims, _ := a.Server.RegionClaims(x.Name)
	out := api.RegionClaims{Runs: claims.Runs, Assigned: claims.Assigned, Outputs: claims.Outputs, Shares: claims.Shares,
		ShareOutputs: claims.ShareOutputs}
	if in.Body.DryRun {
		return &Body[api.RegionClaims]{Body: out}, nil
	}
	if err := a.Server.RemoveRegion(ctx, x.Name); err != nil {
		return nil, err
	}
	out.Remember = a.forgetEverywhere(ctx, api.RegionRequest{Region: x.Name, Removed: true})
	if a.Server.HasRemovedAuthority() {
		out.Hint = takeAuthorityHint
	}
	return &Body[api.RegionClaims]{Body: out}, nil
}

// forgetEverywhere makes the other servers forget a region, and returns the names of the servers that failed.
func (a *API) forgetEverywhere(ctx context.Context, req api.RegionRequest) []string {
	body, err := json.Marshal(req)
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, forgetTimeout)
	defer cancel()
	var mu sync.Mutex
	var failed []string
	var wg sync.WaitGroup
	for _, m := range a.proxy.LocalServers() {
		if m.Name == a.Self().Name {
			continue
		}
		wg.Go(func() {
			if a.callServer(ctx, m, http.MethodPost, "/v1/agent/forget-region", body, nil) != nil {
				mu.Lock()
				defer mu.Unlock()
				failed = append(failed, m.Name)
			}
		})
	}
	wg.Wait()
	slices.Sort(failed)
	return failed
}

// callServer sends a request to a server of this region, with the caller's token.
func (a *API) callServer(ctx context.Context, m gossip.Member, method, path string, body []byte, out any) error {
	r, err := proxy.NewRequest(ctx, method, path, accessFrom(ctx).secret, body)
	if err != nil {
		return err
	}
	r.Header.Set(proxy.HeaderForwardedBy, a.Self().Name)
	resp, err := a.proxy.AgentTransport(m).RoundTrip(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode >= http.StatusMultipleChoices {
		return sheaf.Unavailable.New("a server answered " + resp.Status)
	}
	if out == nil {
		return nil
	}
	return json.NewDecoder(http.MaxBytesReader(nil, resp.Body, proxy.MaxResponseBytes)).Decode(out)
}

// forgetRegion makes this server alone forget a region that cannot be reached.
func (a *API) forgetRegion(_ context.Context, in *struct{ Body api.RegionRequest }) (*struct{}, error) {
	if err := a.requireServer(); err != nil {
		return nil, err
	}
	return &struct{}{}, a.Server.ForgetRegion(in.Body.Region, in.Body.Removed)
}

// regionRejections returns why this region rejects the work of others, by region. Only the leader knows it, so other servers query it.
func (a *API) regionRejections(ctx context.Context) map[string]string {
	reasons := map[string]string{}
	if a.Server == nil || a.Regions == nil {
		return reasons
	}
	if a.Server.IsLeader() {
		for _, x := range a.Regions.List() {
			if err := a.Server.RegionRejection(x.Name); err != nil {
				reasons[x.Name] = err.Error()
			}
		}
		return reasons
	}
	address, _ := a.Server.Leader()
	servers := a.proxy.LocalServers()
	i := slices.IndexFunc(servers, func(m gossip.Member) bool { return m.Address == address && m.HTTP != "" })
	if address == "" || i < 0 || accessFrom(ctx).forwarded {
		return reasons
	}
	ctx, cancel := context.WithTimeout(ctx, forgetTimeout)
	defer cancel()
	var regions []api.Region
	if a.callServer(ctx, servers[i], http.MethodGet, "/v1/regions/status", nil, &regions) == nil {
		for _, x := range regions {
			if x.NotAccepted != "" {
				reasons[x.Name] = x.NotAccepted
			}
		}
	}
	return reasons
}
