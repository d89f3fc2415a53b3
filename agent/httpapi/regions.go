package httpapi

import (
	"context"
	"fmt"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/network/federation"
)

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
		rejections := a.regionRejections(ctx)
		for _, x := range a.Regions.List() {
			r := toAPIRegion(x)
			r.NotAccepted = rejections[x.Name]
			if local := a.Self().Region; !x.Self && x.Name == local {
				r.Problem = fmt.Sprintf("requests from here do not get there, because this region calls itself %q, too", local)
			}
			out = append(out, r)
		}
		return &Body[[]api.Region]{Body: out}, nil
	}
	local := api.Region{Name: a.Self().Region, OwnName: a.Self().Region, Here: true, Reachable: true, Servers: []api.RegionServer{}}
	leader, _ := a.Server.Leader()
	for _, m := range a.proxy.LocalServers() {
		local.Cluster = m.Cluster
		local.Servers = append(local.Servers,
			api.RegionServer{Name: m.Name, Address: m.Address, Version: m.Version, Reachable: true, Leader: m.Address == leader})
	}
	return &Body[[]api.Region]{Body: append(out, local)}, nil
}

func toAPIRegion(x federation.Region) api.Region {
	r := api.Region{
		Name: x.Name, OwnName: x.Region, Cluster: x.Cluster, Here: x.Self, Reachable: x.Reachable,
		RoundTripMs: float64(x.RoundTrip.Microseconds()) / 1000, Problem: x.Problem(), Servers: []api.RegionServer{},
	}
	if !x.LastContact.IsZero() {
		r.Heard = &x.LastContact
	}
	for _, s := range x.Servers {
		r.Servers = append(r.Servers, api.RegionServer(s))
	}
	return r
}
