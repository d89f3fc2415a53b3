// Package httpapi serves the HTTP API. One table (endpoints.go) lists every endpoint with the capability it needs. Package proxy
// forwards the requests that belong to the leader or to another region; home.go decides which runs belong to another region.
//
// Replies are JSON, streams are NDJSON, errors are application/problem+json.
// Reads block with ?index= and ?wait=. All handlers may run concurrently.
package httpapi

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/sheaf-run/agent/agent/audit"
	"github.com/sheaf-run/agent/agent/httpapi/proxy"
	"github.com/sheaf-run/agent/agent/monitor"
	"github.com/sheaf-run/agent/agent/signin"
	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/network/gossip"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/server"
	"github.com/sheaf-run/agent/server/runlist"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/ui"
)

// Config is the configuration of an API.
type Config struct {
	Server  *server.Server // nil if this agent is not a server
	Gossip  *gossip.Pool
	Regions proxy.Regions // connects to the other regions; nil if this agent is not in a federation
	Self    func() api.Self
	Health  func(context.Context) api.Health
	Parse   func(ctx context.Context, src jobspec.Source, vars map[string]string, takesSeveral bool) ([]*sheaf.Job, error)
	ReadJob func([]byte) (*sheaf.Job, error) // the JSON form, completed and checked
	Metrics prometheus.Gatherer
	Logger  *slog.Logger
	// ACL requires callers to present tokens. Without it, everyone may do everything.
	ACL bool
	// Providers are those that users may sign in with.
	Providers []*signin.Provider
	// Audit records a request that changes something or was rejected; nil records none.
	Audit func(audit.Record)
	// Admit returns an error for an untrusted connection; nil trusts all. Without ACL, the API rejects all requests on untrusted
	// connections, and with ACL only attempts to create the first token. Admit is called once for each connection, when it is
	// accepted.
	Admit func(net.Conn) error
	// Recheck is how often the token of a long request is checked again; default 5 s.
	Recheck time.Duration
	// Keyring changes the gossip keys of all agents; a nil change lists them.
	Keyring func(ctx context.Context, change *api.KeyringChange) (api.Keyring, error)
	// Settings is this agent's configuration without its secrets.
	Settings func() map[string]any
	// Leave removes this agent from the cluster and stops it.
	Leave func(context.Context) error
	// LeaderTLS is the TLS configuration for requests to other agents; nil without keys. HTTPS means that this agent serves HTTPS
	// and forwards requests only over HTTPS.
	LeaderTLS *tls.Config
	HTTPS     bool
	// AgentTLS returns the TLS configuration for requests to the agent with this name, client or server; nil without
	// keys.
	AgentTLS func(name string) *tls.Config
	// Log is this agent's log, for callers to follow; nil disables following.
	Log    *monitor.Log
	Limits Limits
	// Hosts are the names, besides loopback names, that the API accepts in the Host header.
	Hosts []string
}

// API is the HTTP API of one agent.
type API struct {
	Config
	mux      *http.ServeMux
	document func() *huma.OpenAPI
	log      *slog.Logger

	proxy      *proxy.Proxy
	waits      semaphore
	tables     chan struct{} // large tables in memory
	identities identityCache
	runs       runlist.Lists
}

// New builds the API; Handler serves it.
func New(conf Config) *API {
	conf.Limits = conf.Limits.withDefaults()
	a := &API{Config: conf, mux: http.NewServeMux(), log: conf.Logger, waits: make(semaphore, conf.Limits.Waits),
		tables: make(chan struct{}, maxConcurrentTables)}
	if a.Recheck == 0 {
		a.Recheck = defaultRecheckInterval
	}
	a.proxy = a.newProxy()
	for _, e := range endpoints {
		// Reflecting on the types of all endpoints would take a fifth of an agent's start, so each waits for its first request.
		bound := sync.OnceValue(func() http.Handler { return a.bind(parameterSchemas{newSchemas()}, e).Adapter() })
		a.mux.HandleFunc(e.method+" "+e.path, func(w http.ResponseWriter, r *http.Request) {
			if a.ACL && e.capability == ReadJobs {
				w, r = withQueryFilter(w, r)
			}
			bound().ServeHTTP(w, r)
		})
	}
	a.document = sync.OnceValue(a.buildDocument)
	a.mux.Handle("GET "+ui.Root, ui.Handler())
	a.mux.Handle("GET /{$}", http.RedirectHandler(ui.Root, http.StatusFound))
	a.mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		if allowed := a.methods(r); len(allowed) > 0 {
			w.Header().Set("Allow", strings.Join(allowed, ", "))
			writeProblem(w, a.log, &Problem{
				Title: http.StatusText(http.StatusMethodNotAllowed), Status: http.StatusMethodNotAllowed, Code: sheaf.Invalid,
				Detail: r.URL.Path + " does not support method " + r.Method, Field: "method", Limit: strings.Join(allowed, ", "),
				Hint: "/v1/openapi.json lists the endpoints",
			})
			return
		}
		writeProblem(w, a.log, proxy.NoEndpointError(r, "/v1/openapi.json lists the endpoints"))
	})
	return a
}

func (a *API) newProxy() *proxy.Proxy {
	conf := proxy.Config{
		Gossip: a.Gossip, Regions: a.Regions, Self: a.Self, ServerTLS: a.LeaderTLS, AgentTLS: a.AgentTLS, HTTPS: a.HTTPS,
		WriteError:  func(w http.ResponseWriter, err error) { writeProblem(w, a.log, err) },
		OnRequest:   func(ctx context.Context, h http.Header) { auditEntryFrom(ctx).setForwardHeaders(h) },
		OnResponse:  func(ctx context.Context) { auditEntryFrom(ctx).forwarded = true },
		AcquireSlot: a.waits.acquire,
	}
	if a.Server != nil { // a nil pointer would make a non-nil interface
		conf.Server = a.Server
	}
	return proxy.New(conf)
}

// bind returns a router with these endpoints. schemas describes their types.
func (a *API) bind(schemas huma.Registry, list ...endpoint) huma.API {
	format := huma.DefaultJSONFormat
	format.Unmarshal = decodeBody
	h := humago.New(http.NewServeMux(), huma.Config{
		OpenAPI: &huma.OpenAPI{OpenAPI: "3.1.0", Components: &huma.Components{Schemas: schemas}},
		Formats: map[string]huma.Format{"application/json": format, "json": format}, DefaultFormat: "application/json",
	})
	for _, e := range list {
		e.bind(a, h, e)
	}
	return h
}

// methods returns the methods that the endpoints at a request's path support.
func (a *API) methods(r *http.Request) []string {
	var allowed []string
	for _, m := range []string{http.MethodGet, http.MethodPut, http.MethodPost, http.MethodPatch, http.MethodDelete} {
		other := r.Clone(r.Context())
		other.Method = m
		if _, pattern := a.mux.Handler(other); pattern != "/" && pattern != "" {
			allowed = append(allowed, m)
		}
	}
	return allowed
}

// maxHeaderBytes bounds the header of a request. The limits of bodies are in the table of endpoints.
const maxHeaderBytes = 32 << 10

// HTTPServer returns a server for the API with its limits set; the caller starts and stops it.
func (a *API) HTTPServer() *http.Server {
	return &http.Server{
		Handler: a.Handler(), ReadHeaderTimeout: a.Limits.Header, IdleTimeout: proxy.IdleTimeout, MaxHeaderBytes: maxHeaderBytes,
		ConnContext: a.connContext, ErrorLog: slog.NewLogLogger(a.log.Handler(), slog.LevelDebug),
	}
}

// RegionHandler returns the API for requests that arrive from other regions. They have been forwarded over there, which
// does not count here.
func (a *API) RegionHandler() http.Handler {
	next := a.Handler()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Header.Del(proxy.HeaderForwardedBy)
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), remoteRegionKey{}, true)))
	})
}

// Handler returns the API behind its guards.
func (a *API) Handler() http.Handler {
	return a.auditMiddleware(a.guard(a.proxy.ToRegion(a.proxy.ToLeader(a.forwardToHome(a.mux)))))
}
