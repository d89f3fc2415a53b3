package httpapi

import (
	"context"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"

	"github.com/sheaf-run/agent/agent/httpapi/proxy"
	"github.com/sheaf-run/agent/internal/acl"
	"github.com/sheaf-run/agent/server"
	"github.com/sheaf-run/agent/sheaf"
)

// Capability is a permission that an endpoint requires of its callers.
type Capability = acl.Capability

// The capabilities; see package acl.
const (
	Anyone           = acl.Anyone
	ReadJobs         = acl.ReadJobs
	ReadOutputs      = acl.ReadOutputs
	SubmitJobs       = acl.SubmitJobs
	PreviewFiles     = acl.PreviewFiles
	ReadSecrets      = acl.ReadSecrets
	ManageSecrets    = acl.ManageSecrets
	ReadNodes        = acl.ReadNodes
	WriteNodes       = acl.WriteNodes
	ReadAgent        = acl.ReadAgent
	WriteAgent       = acl.WriteAgent
	ReadOperator     = acl.ReadOperator
	Operate          = acl.Operate
	ManageNamespaces = acl.ManageNamespaces
	ManageACL        = acl.ManageACL
)

// scope says where a caller must hold an endpoint's capability.
type scope struct{ name string }

// The scopes. Before a handler runs, the caller is known to hold the capability in at least one namespace. Each scope
// says what remains to check.
var (
	// scopeGlobal: the endpoint concerns no namespace; nothing remains.
	scopeGlobal = scope{"everywhere"}
	// scopeRun: the caller needs it in the namespace of the run that {job} names. Handlers find the run with lookup or
	// findRun, which check this; runs that the caller may not read are not found.
	scopeRun = scope{"run"}
	// scopeList: the handler omits items that aclFrom(ctx) does not allow. A single namespace in ?namespace= has already been checked.
	scopeList = scope{"list"}
	// scopeAnyNamespace: any namespace is enough; nothing remains.
	scopeAnyNamespace = scope{"somewhere"}
	// scopeBody: the namespace is in the body or the path; the handler calls checkNamespace.
	scopeBody = scope{"body"}
)

// bodyReadTimeout ends requests whose bodies arrive too slowly.
const bodyReadTimeout = 30 * time.Second

// endpoint is a row of the table. It does not compile without a capability and a scope.
type endpoint struct {
	method, path string
	capability   Capability
	scope        scope
	summary      string
	maxBody      int64 // bytes; 0 allows no body
	bind         func(*API, huma.API, endpoint)
	rowsPath     []string // path of a job's rows in the body, which do not count for maxBody
}

// withRows returns the endpoint with the path of a job's rows in its body.
func (e endpoint) withRows(path ...string) endpoint {
	e.rowsPath = path
	return e
}

// jsonEndpoint returns an endpoint whose request and response huma decodes and encodes.
func jsonEndpoint[I, O any](method, path string, capability Capability, scope scope, summary string, maxBody int64,
	h func(*API, context.Context, *I) (*O, error)) endpoint {
	return endpoint{method: method, path: path, capability: capability, scope: scope, summary: summary, maxBody: maxBody,
		bind: func(a *API, router huma.API, e endpoint) {
			huma.Register(router, a.operation(e), func(ctx context.Context, in *I) (*O, error) {
				out, err := h(a, server.WithRequester(ctx, auditEntryFrom(ctx).requester()), in)
				auditEntryFrom(ctx).setChange(in, out)
				if err != nil {
					return nil, toProblem(revokedOr(ctx, err))
				}
				return out, nil
			})
		}}
}

// rawResponse describes the response of a raw endpoint: its media type and, for NDJSON, the type of a line.
type rawResponse struct {
	contentType string
	item        reflect.Type // nil for bytes
}

// ndjsonResponse describes NDJSON with one T per line.
func ndjsonResponse[T any]() rawResponse {
	return rawResponse{"application/x-ndjson", reflect.TypeFor[T]()}
}

// bytesResponse describes a response of bytes with a media type.
func bytesResponse(kind string) rawResponse { return rawResponse{contentType: kind} }

// rawEndpoint returns an endpoint that writes its response itself. Its parameters are decoded and documented like those of a JSON
// endpoint. The handler may return an error only if it has written nothing.
func rawEndpoint[I any](method, path string, capability Capability, scope scope, summary string, maxBody int64, response rawResponse,
	h func(*API, http.ResponseWriter, *http.Request, *I) error) endpoint {
	return endpoint{method: method, path: path, capability: capability, scope: scope, summary: summary, maxBody: maxBody,
		bind: func(a *API, router huma.API, e endpoint) {
			op := a.operation(e)
			op.Responses = map[string]*huma.Response{
				"200": {Content: map[string]*huma.MediaType{response.contentType: {Schema: response.schema(router)}}},
			}
			huma.Register(router, op, func(ctx context.Context, in *I) (*huma.StreamResponse, error) {
				return &huma.StreamResponse{Body: func(hc huma.Context) {
					r, w := humago.Unwrap(hc)
					// The read deadline applied to the body; the response may take longer. This fails only if there was no
					// deadline.
					_ = http.NewResponseController(w).SetReadDeadline(time.Time{})
					if err := h(a, w, r.WithContext(ctx), in); err != nil {
						writeProblem(w, a.log, revokedOr(ctx, err))
					}
				}}, nil
			})
		}}
}

func (g rawResponse) schema(router huma.API) *huma.Schema {
	if g.item == nil {
		return &huma.Schema{Type: huma.TypeString, Format: "binary"}
	}
	return router.OpenAPI().Components.Schemas.Schema(g.item, true, g.item.Name())
}

func (a *API) operation(e endpoint) huma.Operation {
	op := huma.Operation{
		OperationID: operationID(e.method, e.path), Method: e.method, Path: e.path, Summary: e.summary,
		MaxBodyBytes: e.maxBody, BodyReadTimeout: bodyReadTimeout, SkipValidateBody: true,
		Metadata:    map[string]any{"needs": e.capability, "where": e.scope.name},
		Extensions:  map[string]any{"x-sheaf-capability": string(e.capability)},
		Middlewares: huma.Middlewares{auditEndpoint(e), a.authorize(e), a.rejectUnknownParams},
	}
	if e.needsFloor() {
		op.Middlewares = append(op.Middlewares, a.requireFloor)
	}
	if takesForm(e.method, e.path) {
		op.Description = "The body may also be multipart/form-data, with the fields jobspec, file, var, param and id."
		op.Middlewares = append(op.Middlewares, a.convertForm)
	}
	if e.rowsPath != nil {
		op.Middlewares = append(op.Middlewares, a.extractRows(e.rowsPath...))
	}
	if e.capability != Anyone {
		op.Security = []map[string][]string{{"token": {}}, {"bearer": {}}}
	}
	return op
}

// needsFloor reports whether an endpoint reads state that a log below the floor may not have. The others serve to find out why it is
// there, and to repair that.
func (e endpoint) needsFloor() bool {
	isBelow := func(prefix string) bool { return strings.HasPrefix(e.path, prefix) }
	return !proxy.IsAgentLocal(e.path) && !slices.ContainsFunc([]string{"/v1/operator/", "/v1/status/"}, isBelow)
}

// requireFloor rejects a request while this server's log is below the floor.
func (a *API) requireFloor(hc huma.Context, next func(huma.Context)) {
	if a.Server != nil {
		if err := a.Server.CheckFloor(hc.Context()); err != nil {
			_, w := humago.Unwrap(hc)
			writeProblem(w, a.log, err)
			return
		}
	}
	next(hc)
}

// commonParams are the query parameters that every endpoint accepts, because clients may send their namespace and region
// with every request.
var commonParams = []string{"namespace", "region", "stale"}

// rejectUnknownParams rejects query parameters that the endpoint does not have. Ignoring a mistyped filter could, for
// example, delete a whole list instead of a part.
func (a *API) rejectUnknownParams(hc huma.Context, next func(huma.Context)) {
	var known []string
	for _, p := range hc.Operation().Parameters {
		if p.In == "query" {
			known = append(known, p.Name)
		}
	}
	u := hc.URL()
	for _, name := range slices.Sorted(maps.Keys(u.Query())) {
		if slices.Contains(known, name) || slices.Contains(commonParams, name) {
			continue
		}
		_, w := humago.Unwrap(hc)
		accepted := "none"
		if len(known) > 0 {
			accepted = strings.Join(known, ", ")
		}
		writeProblem(w, a.log, sheaf.Invalid.Errorf("%s has no query parameter %q", u.Path, name).WithField(name).
			WithHint("it takes: "+accepted))
		return
	}
	next(hc)
}
