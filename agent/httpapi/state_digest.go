package httpapi

import (
	"context"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

// state reports this server's own state, so that servers can be compared with each other.
func (a *API) state(_ context.Context, _ *struct{}) (*Body[api.State], error) {
	if a.Server == nil {
		return nil, sheaf.NotFound.New("this agent is not a server and has no state").WithHint("`agent server members` lists the servers")
	}
	snap := a.Server.Snapshot()
	return &Body[api.State]{Body: api.State{Index: snap.Index(), Digest: snap.Digest()}}, nil
}
