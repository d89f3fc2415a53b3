package httpapi

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"runtime"
	"runtime/pprof"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/server"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// maxSnapshot bounds a snapshot to restore: the disk must have space for two copies.
const maxSnapshot = 64 << 30

// maxProfile is the longest duration of a CPU profile, in seconds.
const maxProfile = 60

func (a *API) servers() []api.Server {
	out := []api.Server{}
	for _, m := range a.Server.Members() {
		out = append(out, toAPIServer(m))
	}
	return out
}

func toAPIServer(m server.Member) api.Server {
	s := api.Server{ID: m.ID, Name: m.Name, Version: m.Version, Address: m.Address, HTTP: m.HTTP, Leader: m.Leader, Voter: m.Voter,
		Alive: m.Alive}
	if h := m.Health; h != nil {
		s.Health = &api.ServerHealth{Healthy: h.Healthy, StableSince: h.StableSince, LastContact: h.LastContact, LastTerm: h.LastTerm,
			LastIndex: h.LastIndex}
	}
	return s
}

func (a *API) levels(context.Context, *struct{}) (*Body[api.Levels], error) {
	levels := a.Server.Levels()
	out := api.Levels{Level: int(levels.Level), Newest: int(levels.Newest), Waits: []api.LevelWait{}}
	for _, w := range levels.Blockers {
		out.Waits = append(out.Waits, api.LevelWait{Server: toAPIServer(w.Member), Supports: int(w.Supports), Reason: levelWaitReason(w)})
	}
	for _, n := range levels.Clients {
		out.Clients = append(out.Clients, api.LevelClient{ID: n.ID, Name: n.Name, Version: n.Attributes["sheaf.version"],
			Supports: level.ForNode(n.Attributes)})
	}
	return &Body[api.Levels]{Body: out}, nil
}

// levelWaitReason explains why a server keeps the log from the newest level, and what to do.
func levelWaitReason(w server.LevelBlocker) string {
	switch {
	case w.Limited:
		return "its configuration sets server.max_level"
	case !w.Reported && !w.Alive:
		return "it is down and has not reported its level: start it, or remove it with `agent operator raft remove-peer`"
	case !w.Reported:
		return "it has not reported its level yet"
	}
	return "upgrade it, or remove server.max_level from its configuration"
}

func (a *API) raftPeers(context.Context, *struct{}) (*Body[[]api.Server], error) {
	return &Body[[]api.Server]{Body: a.servers()}, nil
}

// requireServer returns an error if this agent is not a server.
func (a *API) requireServer() error {
	if a.Server == nil {
		return sheaf.NotFound.New("this agent is not a server").WithHint("`agent server members` lists the servers")
	}
	return nil
}

func (a *API) raftStats(context.Context, *struct{}) (*Body[map[string]string], error) {
	if err := a.requireServer(); err != nil {
		return nil, err
	}
	return &Body[map[string]string]{Body: a.Server.RaftStats()}, nil
}

func (a *API) settings(context.Context, *struct{}) (*Body[map[string]any], error) {
	return &Body[map[string]any]{Body: a.Settings()}, nil
}

func (a *API) removePeer(ctx context.Context, in *struct{ Body api.RemovePeer }) (*struct{}, error) {
	return &struct{}{}, a.Server.RemovePeer(ctx, in.Body.ID, in.Body.Force)
}

func (a *API) transferLeadership(ctx context.Context, in *struct{ Body api.TransferLeadership }) (*struct{}, error) {
	return &struct{}{}, a.Server.Transfer(ctx, in.Body.ID)
}

func (a *API) autopilotConfig(ctx context.Context, in *ReadParams) (*Body[api.AutopilotConfig], error) {
	if err := a.verifyRead(ctx, in.Stale); err != nil {
		return nil, err
	}
	o := a.Server.Snapshot().Operator()
	return &Body[api.AutopilotConfig]{Body: api.AutopilotConfig{Autopilot: o.Autopilot, ModifyIndex: o.Modified}}, nil
}

func (a *API) setAutopilotConfig(ctx context.Context, in *struct{ Body api.AutopilotConfig }) (*Body[api.AutopilotConfig], error) {
	index, err := a.Server.SetAutopilot(ctx, in.Body.Autopilot, in.Body.ModifyIndex)
	return &Body[api.AutopilotConfig]{Body: api.AutopilotConfig{Autopilot: in.Body.Autopilot, ModifyIndex: index}}, err
}

func (a *API) autopilotState(context.Context, *struct{}) (*Body[api.AutopilotState], error) {
	s := api.AutopilotState{Healthy: true, FailureTolerance: a.Server.Tolerance(), Servers: a.servers()}
	if s.FailureTolerance < 0 {
		return nil, sheaf.Unavailable.New("the leader does not know the servers' health yet").WithHint("try again in a moment")
	}
	for _, x := range s.Servers {
		if x.Leader {
			s.Leader = x.ID
		}
		if x.Voter && (x.Health == nil || !x.Health.Healthy || !x.Alive) { // gossip learns of a restart before autopilot does
			s.Healthy = false
		}
	}
	return &Body[api.AutopilotState]{Body: s}, nil
}

func (a *API) saveSnapshot(w http.ResponseWriter, r *http.Request, _ *struct{}) error {
	w.Header().Set("Content-Type", "application/octet-stream")
	return a.Server.SaveSnapshot(r.Context(), w)
}

func (a *API) restoreSnapshot(w http.ResponseWriter, r *http.Request, in *struct {
	Force bool `query:"force" doc:"accept a snapshot of another cluster"`
}) error {
	got, err := a.Server.RestoreSnapshot(r.Context(), r.Body, in.Force)
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/json")
	restored := api.RestoredSnapshot{Index: got.Index, Runs: got.Runs, Nodes: got.Nodes}
	warnings := rollbackWarnings(got.Rollback)
	if a.Regions != nil && (len(a.Regions.List()) > 1 || len(a.Server.Snapshot().Regions()) > 0) {
		warnings = append(warnings, fmt.Sprintf("the other regions take no work of a restored one\n"+
			"run `agent region accept -region OTHER %s` for each of them", a.Regions.Name()))
	}
	if warnings != nil {
		restored.Rollback = &api.Rollback{Warnings: warnings}
	}
	return json.NewEncoder(w).Encode(restored)
}

func rollbackWarnings(r state.Rollback) (warnings []string) {
	for _, t := range r.Tokens {
		warnings = append(warnings, fmt.Sprintf("the deleted token %q is valid again\nagent acl token delete %s", t.Name, t.Accessor))
	}
	for _, t := range r.JoinTokens {
		warnings = append(warnings, fmt.Sprintf("a revoked join token of pool %q is valid again\nagent pool revoke %s", t.Pool, t.ID))
	}
	for _, x := range r.Standing {
		warnings = append(warnings, fmt.Sprintf("standing job %q catches up the starts since %s, even if they have run\n"+
			"to find runs to cancel: agent job list -namespace %s",
			x.Name, time.UnixMilli(x.NextMs).UTC().Format(time.RFC3339), x.Namespace))
	}
	return warnings
}

func (a *API) leave(ctx context.Context, _ *struct {
	Body struct{} `required:"false"`
}) (*struct{}, error) {
	return &struct{}{}, a.Leave(ctx)
}

// profile writes one of the Go runtime's profiles of this process.
func (a *API) profile(w http.ResponseWriter, r *http.Request, in *struct {
	Profile string `path:"profile" maxLength:"64"`
	Seconds int    `query:"seconds" minimum:"0" maximum:"60" doc:"duration of a cpu profile"`
}) error {
	w.Header().Set("Content-Type", "application/octet-stream")
	if in.Profile == "cpu" {
		if err := pprof.StartCPUProfile(w); err != nil {
			return sheaf.Conflict.New("another CPU profile is in progress").WithCause(err).WithHint("try again later")
		}
		defer pprof.StopCPUProfile()
		_ = wait.Sleep(r.Context(), time.Duration(min(max(in.Seconds, 1), maxProfile))*time.Second) // a disconnect ends the profile early
		return nil
	}
	p := pprof.Lookup(in.Profile)
	if p == nil {
		return sheaf.NotFound.Errorf("unknown profile %q", in.Profile).WithField("profile").
			WithHint("cpu, goroutine, heap, allocs, mutex, block, threadcreate")
	}
	if in.Profile == "heap" {
		runtime.GC() // so that the profile shows live memory, not garbage
	}
	return p.WriteTo(w, 0)
}
