package httpapi

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/sheaf-run/agent/agent/httpapi/proxy"
)

// TestSenderIsNotForged: only an agent can name another origin for a request.
func TestSenderIsNotForged(t *testing.T) {
	r := httptest.NewRequest(http.MethodDelete, "/v1/job/r", nil)
	r.RemoteAddr = "192.0.2.7:1234"
	r.Header.Set(headerOrigin, "192.0.2.1 ann.cli.global.sheaf")
	r.Header.Set(proxy.HeaderForwardedBy, "server-1")
	r.Header.Set(headerCallerRegion, "eu")
	a := &API{}
	if s := a.requestSender(r); s.address != "192.0.2.7" || s.certificate != "" || s.region != "" || len(s.via) != 0 {
		t.Errorf("got sender %+v, want the remote address and nothing from the headers", s)
	}
	headers := map[string]string{}
	h := httptest.NewRecorder().Header()
	a.newAuditEntry(r).setForwardHeaders(h)
	for name := range h {
		headers[name] = h.Get(name)
	}
	if headers[headerOrigin] != "192.0.2.7" || headers[headerRequestID] == "" {
		t.Errorf("got headers %v, want the remote address and a request ID", headers)
	}
}
