package httpapi

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

func (a *API) listNodes(ctx context.Context, in *struct {
	ReadParams
	TroubledParams
}) (*CountedBody[sheaf.Node], error) {
	snap, headers, err := a.snapshotForRead(ctx, in.ReadParams, watchNodes)
	if err != nil {
		return nil, err
	}
	describe := a.Server.DescribeNodes(snap)
	return troubledList[*state.Node, sheaf.Node]{
		rows: snap.Nodes(), describe: func(n *state.Node) sheaf.Node { return visibleNode(ctx, snap, describe(n)) },
		key: func(n *state.Node) string { return string(n.ID) },
		troubled: func(row *state.Node) bool {
			n := describe(row)
			return n.Status != sheaf.NodeReady || !n.Eligible || n.Avoided != "" || n.Refuses != ""
		},
	}.page(ctx, in.TroubledParams, headers)
}

func (a *API) members(_ context.Context, _ *struct{}) (*Body[[]api.Member], error) {
	leader := ""
	if a.Server != nil {
		leader, _ = a.Server.Leader()
	}
	out := []api.Member{}
	for _, m := range a.Gossip.Members() {
		var roles []string
		if m.Server != "" {
			roles = append(roles, "server")
		}
		if m.Node != "" {
			roles = append(roles, "client")
		}
		out = append(out, api.Member{
			Name: m.Name, Address: m.Gossip, RPC: m.Address, Role: strings.Join(roles, ","), Status: "alive",
			Leader: m.Server != "" && m.Address == leader,
			Tags:   map[string]string{"region": m.Region, "version": m.Version, "http": m.HTTP},
		})
	}
	return &Body[[]api.Member]{Body: out}, nil
}

func (a *API) self(_ context.Context, _ *struct{}) (*Body[api.Self], error) {
	return &Body[api.Self]{Body: a.Self()}, nil
}

func (a *API) health(ctx context.Context, _ *struct{}) (*Body[api.Health], error) {
	h := a.Health(ctx)
	h.Region, h.ACL = a.proxy.RegionName(), a.ACL
	return &Body[api.Health]{Body: h}, nil
}

func (a *API) leader(_ context.Context, _ *struct{}) (*Body[string], error) {
	addr, _ := a.Server.Leader()
	return &Body[string]{Body: addr}, nil
}

func (a *API) peers(_ context.Context, _ *struct{}) (*Body[[]string], error) {
	out := []string{}
	for _, m := range a.Server.Members() {
		if m.Voter {
			out = append(out, m.Address)
		}
	}
	return &Body[[]string]{Body: out}, nil
}

func (a *API) openAPI(w http.ResponseWriter, _ *http.Request, _ *struct{}) error {
	w.Header().Set("Content-Type", "application/json")
	return json.NewEncoder(w).Encode(a.document())
}

// livez succeeds as long as the process runs.
func (*API) livez(w http.ResponseWriter, _ *http.Request, _ *struct{}) error {
	_, _ = w.Write([]byte("ok\n"))
	return nil
}

// readyz returns 200 once the agent can do its work, else 503 with the reasons.
func (a *API) readyz(w http.ResponseWriter, r *http.Request, _ *struct{}) error {
	if h := a.Health(r.Context()); !h.Ready {
		return sheaf.Unavailable.New("not ready: " + strings.Join(h.Reasons, "; "))
	}
	_, _ = w.Write([]byte("ok\n"))
	return nil
}
