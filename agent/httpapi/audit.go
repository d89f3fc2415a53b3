package httpapi

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sheaf-run/agent/agent/audit"
	"github.com/sheaf-run/agent/agent/httpapi/proxy"
	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/network/gossip"
	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/sheaf"
)

// Every request that changes something, and every rejected one, gets one record, written by the agent that served or rejected it.
// Agents that forward a request add its sender in a header.

const (
	// headerRequestID identifies a request in the audit logs of all agents. Callers may choose it.
	headerRequestID = "X-Request-Id"
	// headerOrigin names the address of a request's sender, and its certificate if it has one. Only agents may set it.
	headerOrigin = "X-Sheaf-Origin"
)

// auditEntry collects the facts about a request that the audit log records.
type auditEntry struct {
	audit.Record
	sender    func() sender
	endpoint  *endpoint // nil until the request has reached one
	forwarded bool      // another agent has responded, and records the request
	pending   bool      // a request of a sign-in that has no outcome yet
}

type auditEntryKey struct{}

func auditEntryFrom(ctx context.Context) *auditEntry {
	j, _ := ctx.Value(auditEntryKey{}).(*auditEntry)
	if j == nil {
		j = &auditEntry{sender: func() sender { return sender{} }} // a request of this agent itself
	}
	return j
}

// mutates reports whether requests to an endpoint change something.
func (e endpoint) mutates() bool {
	return e.method != http.MethodGet && e.capability != ReadJobs && e.capability != PreviewFiles
}

// auditMiddleware records requests in the audit log.
func (a *API) auditMiddleware(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		j := a.newAuditEntry(r)
		w.Header().Set(headerRequestID, j.Request)
		out := &statusRecorder{ResponseWriter: w}
		next.ServeHTTP(out, r.WithContext(context.WithValue(r.Context(), auditEntryKey{}, j)))
		out.defaultStatus() // if the handler wrote nothing, the status is 200
		if a.Audit == nil || j.forwarded || j.pending {
			return
		}
		rejected := out.status == http.StatusUnauthorized || out.status == http.StatusForbidden
		if j.endpoint == nil { // a middleware responded
			_, endpointURL := proxy.SplitRegion(r.URL)
			j.endpoint = a.endpointAt(r.Method, endpointURL)
			if j.endpoint == nil {
				if !rejected {
					return
				}
				j.endpoint = &endpoint{method: r.Method, path: endpointURL.Path}
			}
			j.setEndpoint(j.endpoint, endpointURL)
		}
		if !rejected && !j.endpoint.mutates() {
			return
		}
		j.Status, j.Result, j.Code = out.status, audit.Done, out.errorCode()
		if rejected {
			j.Result = audit.Rejected
		} else if out.status >= http.StatusBadRequest {
			j.Result = audit.Failed
		}
		from := j.sender()
		j.Address, j.Certificate, j.Via, j.From = from.address, from.certificate, from.via, from.region
		j.Agent, j.Region = a.Self().Name, a.proxy.RegionName()
		a.Audit(j.Record)
	})
}

// newAuditEntry returns the entry of a request that has just arrived.
func (a *API) newAuditEntry(r *http.Request) *auditEntry {
	j := &auditEntry{}
	j.Request = r.Header.Get(headerRequestID)
	if sheaf.CheckName("request", j.Request) != nil {
		var b [8]byte
		_, _ = rand.Read(b[:]) // never fails
		j.Request = hex.EncodeToString(b[:])
	}
	j.sender = sync.OnceValue(func() sender { return a.requestSender(r) })
	return j
}

// sender is where a request came from.
type sender struct {
	address, certificate, region string
	via                          []string
}

func (a *API) requestSender(r *http.Request) (s sender) {
	s.address, _, _ = net.SplitHostPort(r.RemoteAddr)
	if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
		if id, err := pki.ParseIdentity(r.TLS.PeerCertificates[0]); err == nil {
			s.certificate = id.String()
		}
	}
	if from := r.Header.Get(headerOrigin); from != "" && a.fromAgent(r, s.address) {
		s.address, s.certificate, _ = strings.Cut(from, " ")
		s.via, s.region = r.Header.Values(proxy.HeaderForwardedBy), r.Header.Get(headerCallerRegion)
	}
	return s
}

// fromAgent reports whether a request comes from an agent, whose origin header is trusted: from a server of another region, which
// has presented its certificate, or from the address of an agent of this region.
func (a *API) fromAgent(r *http.Request, address string) bool {
	if r.Context().Value(remoteRegionKey{}) != nil {
		return true
	}
	return a.Gossip != nil && slices.ContainsFunc(a.Gossip.Members(), func(m gossip.Member) bool {
		host, _, err := net.SplitHostPort(m.HTTP)
		return err == nil && host == address
	})
}

// remoteRegionKey marks the context of requests from other regions.
type remoteRegionKey struct{}

// setForwardHeaders adds the request ID and the sender to a request for another agent, for that agent's audit log.
func (j *auditEntry) setForwardHeaders(h http.Header) {
	if s := j.sender(); s.address != "" {
		h.Set(headerRequestID, j.Request)
		h.Set(headerOrigin, strings.TrimSpace(s.address+" "+s.certificate))
	}
}

// endpointAt returns the endpoint of a method and a URL, or nil.
func (a *API) endpointAt(method string, u *url.URL) *endpoint {
	_, pattern := a.mux.Handler(&http.Request{Method: method, URL: u, Host: "agent"})
	for i := range endpoints {
		if pattern == endpoints[i].method+" "+endpoints[i].path {
			return &endpoints[i]
		}
	}
	return nil
}

// auditEndpoint runs before every endpoint, and records that the request has reached it.
func auditEndpoint(e endpoint) func(huma.Context, func(huma.Context)) {
	return func(hc huma.Context, next func(huma.Context)) {
		u := hc.URL()
		auditEntryFrom(hc.Context()).setEndpoint(&e, &u)
		next(hc)
	}
}

// objectKinds names the objects in paths.
var objectKinds = map[string]string{"{job}": "run", "{name}": "policy", "{accessor}": "token"}

// setEndpoint records the endpoint, and the object in the path: the last one, or the path itself as the name of a setting.
func (j *auditEntry) setEndpoint(e *endpoint, u *url.URL) {
	j.endpoint, j.Method, j.Endpoint = e, e.method, e.path
	j.Kind, j.Object = "setting", strings.TrimPrefix(e.path, "/v1/")
	j.Namespace = u.Query().Get("namespace")
	parts := strings.Split(u.EscapedPath(), "/")
	for i, name := range strings.Split(e.path, "/") {
		if !strings.HasPrefix(name, "{") || i >= len(parts) || name == "{n}" {
			continue
		}
		j.Kind = objectKinds[name]
		if j.Kind == "" {
			j.Kind = strings.Trim(name, "{}")
		}
		j.Object = parts[i]
		if unescaped, err := url.PathUnescape(parts[i]); err == nil {
			j.Object = unescaped
		}
	}
}

// setCaller records the caller.
func (j *auditEntry) setCaller(who *caller) {
	if who != nil && who.token != nil {
		j.Token, j.TokenName = who.token.Accessor, who.token.Name
	}
}

// requester returns the caller's name for events, or "" if it has none or the request changes nothing.
func (j *auditEntry) requester() string {
	if j.endpoint == nil || !j.endpoint.mutates() {
		return ""
	}
	return cmp.Or(j.TokenName, j.Token, j.sender().certificate)
}

// setObject records the object of a request that its path does not name, or not by its ID.
func (j *auditEntry) setObject(kind, object, namespace string) {
	if object != "" {
		j.Kind, j.Object, j.Namespace = kind, object, namespace
	}
}

// setChange copies the object and the change from the body of a request and from its response, which may be nil. Bodies with
// secrets, jobs and rules are left out.
func (j *auditEntry) setChange(in, out any) {
	if j.endpoint == nil || !j.endpoint.mutates() {
		return
	}
	var change any
	switch b := bodyField(in).(type) {
	case submitBody:
		j.setObject("run", string(b.ID), j.Namespace)
	case api.ChangeRequest, api.RetryRequest, api.DrainRequest, api.EligibilityRequest, api.AutopilotConfig, api.TokenRequest,
		api.JoinTokenRequest, api.ClusterTokenRequest, sheaf.Quota:
		change = b
	case api.KeyringChange:
		change = map[string]string{"operation": b.Operation}
	case api.RemovePeer:
		j.setObject("server", b.ID, "")
	case api.TransferLeadership:
		j.setObject("server", b.ID, "")
	case api.RegionRequest:
		j.setObject("region", b.Region, "")
	case api.RegionRemoval:
		j.setObject("region", b.Region, "")
		change = map[string]bool{"dry_run": b.DryRun}
	}
	switch b := bodyField(out).(type) {
	case api.SubmitReply:
		j.setObject("run", string(b.Run.ID), b.Run.Namespace)
	case api.NewToken:
		j.setObject("token", b.Accessor, "")
	case api.NewClusterToken:
		j.setObject("cluster_token", b.ID, "")
	case api.NewJoinToken:
		j.setObject("join_token", b.ID, "")
	}
	if change != nil {
		if b, err := json.Marshal(change); err == nil {
			j.Change = b
		}
	}
}

// bodyField returns the field Body of a request or response.
func bodyField(x any) any {
	v := reflect.ValueOf(x)
	if v.Kind() != reflect.Pointer || v.IsNil() || v.Elem().Kind() != reflect.Struct {
		return nil
	}
	if b := v.Elem().FieldByName("Body"); b.IsValid() && b.CanInterface() {
		return b.Interface()
	}
	return nil
}

// maxErrorPrefix is enough of an error response to hold its code.
const maxErrorPrefix = 512

// statusRecorder records the status of a response, and the first bytes of an error.
type statusRecorder struct {
	http.ResponseWriter
	status      int
	errorPrefix []byte
}

// WriteHeader implements http.ResponseWriter.
func (w *statusRecorder) WriteHeader(status int) {
	if w.status < http.StatusOK {
		w.status = status
	}
	w.ResponseWriter.WriteHeader(status)
}

// Write implements io.Writer.
func (w *statusRecorder) Write(b []byte) (int, error) {
	w.defaultStatus()
	if w.status >= http.StatusBadRequest && len(w.errorPrefix) < maxErrorPrefix {
		w.errorPrefix = append(w.errorPrefix, b[:min(len(b), maxErrorPrefix-len(w.errorPrefix))]...)
	}
	return w.ResponseWriter.Write(b)
}

// ReadFrom implements io.ReaderFrom, with which the kernel can copy files.
func (w *statusRecorder) ReadFrom(r io.Reader) (int64, error) {
	w.defaultStatus()
	return io.Copy(w.ResponseWriter, r)
}

func (w *statusRecorder) defaultStatus() {
	if w.status < http.StatusOK {
		w.status = http.StatusOK
	}
}

// Unwrap lets http.ResponseController find the original.
func (w *statusRecorder) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// errorCode returns the class of the error in the response.
func (w *statusRecorder) errorCode() string {
	_, rest, found := strings.Cut(string(w.errorPrefix), `"code":"`)
	if code, _, closed := strings.Cut(rest, `"`); found && closed {
		return code
	}
	return ""
}
