package httpapi

import (
	"log/slog"
	"net/http"
	"time"

	"github.com/sheaf-run/agent/agent/httpapi/proxy"
	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/network/gossip"
	"github.com/sheaf-run/agent/sheaf"
)

// monitorParams are the parameters of the stream of an agent's log.
type monitorParams struct {
	Level string `query:"level" maxLength:"8" doc:"debug, info, warn or error; default: info"`
	Agent string `query:"agent" maxLength:"128" doc:"name of another agent, or ID of its node or server; default: the connected agent"`
}

// monitor streams an agent's log: the newest records, then new ones as they are written.
func (a *API) monitor(w http.ResponseWriter, r *http.Request, in *monitorParams) error {
	level := slog.LevelInfo
	if in.Level != "" && level.UnmarshalText([]byte(in.Level)) != nil {
		return sheaf.Invalid.Errorf("unknown log level %q", in.Level).WithField("level").WithLimit("debug, info, warn or error")
	}
	if in.Agent != "" && in.Agent != a.Self().Name {
		return a.forwardToAgent(w, r, in.Agent)
	}
	release, err := a.waits.acquire()
	if err != nil {
		return err
	}
	defer release()
	if a.Log == nil {
		return sheaf.Unavailable.New("this agent's log cannot be followed")
	}
	f := a.Log.Follow(level)
	defer f.Close()
	a.announceHeartbeat(w)
	out := newEventWriter(w, r.Header.Get("Accept") == "text/event-stream")
	if out.write(api.LogLine{}) != nil { // tells the caller that the stream is open
		return nil
	}
	heartbeat := time.NewTicker(a.Limits.Heartbeat)
	defer heartbeat.Stop()
	for {
		var line api.LogLine
		select {
		case <-r.Context().Done():
			return out.fail(revocationError(r.Context()))
		case line = <-f.C:
		case <-heartbeat.C:
		}
		if out.write(line) != nil {
			return nil // the reader disconnected or stopped reading
		}
	}
}

// forwardToAgent forwards a request about another agent to that agent.
func (a *API) forwardToAgent(w http.ResponseWriter, r *http.Request, name string) error {
	if r.Header.Get(proxy.HeaderForwardedBy) != "" {
		return sheaf.NotFound.Errorf("this agent is not %q", name).WithField("agent")
	}
	for _, m := range a.Gossip.Members() {
		if m.HTTP == "" || !matchesAgent(m, name) {
			continue
		}
		if m.Name == a.Self().Name {
			return sheaf.Invalid.Errorf("%q is this agent", name).WithField("agent").WithHint("leave it out")
		}
		q := r.URL.Query()
		q.Set("agent", m.Name)
		r = r.Clone(r.Context())
		r.URL.RawQuery = q.Encode()
		a.proxy.Forward(w, r, a.proxy.AgentTransport(m))
		return nil
	}
	return sheaf.NotFound.Errorf("there is no agent %q", name).WithField("agent").
		WithHint("`agent server members` and `agent node list` list the agents")
}

func matchesAgent(m gossip.Member, name string) bool {
	return m.Name == name || m.Server == name || string(m.Node) == name
}
