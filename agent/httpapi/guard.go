package httpapi

import (
	"fmt"
	"mime"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/agent/httpapi/proxy"
	"github.com/sheaf-run/agent/sheaf"
)

// guard rejects requests that a malicious page can make a browser send: a foreign Host (DNS rebinding), a foreign
// Origin, or a body that is not JSON (a form).
func (a *API) guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Cache-Control", "no-store")
		h.Set("Content-Security-Policy", "default-src 'none'; frame-ancestors 'none'")
		h.Set("X-Frame-Options", "DENY")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		if err := connectionLimitError(r); err != nil {
			h.Set("Connection", "close")
			writeProblem(w, a.log, err)
			return
		}
		if err := a.checkRequest(r); err != nil {
			writeProblem(w, a.log, err)
			return
		}
		if err := admitError(r.Context()); err != nil && !a.ACL { // with ACL, the token decides
			h.Set("Connection", "close")
			writeProblem(w, a.log, err)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func (a *API) checkRequest(r *http.Request) error {
	if !a.knownHost(r.Host) {
		return sheaf.Denied.Errorf("host %q is not allowed", r.Host).WithField("Host").
			WithHint("use the agent's IP address, or a DNS name in its certificate")
	}
	if origin := r.Header.Get("Origin"); origin != "" {
		u, err := url.Parse(origin)
		if err != nil || u.Host != r.Host {
			return sheaf.Denied.Errorf("requests from origin %q are not allowed", origin).WithField("Origin")
		}
	}
	if r.ContentLength != 0 && r.Method != http.MethodGet {
		kind, _, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
		_, endpoint := proxy.SplitRegion(r.URL)
		isAllowed := kind == "application/json" || kind == formType && takesForm(r.Method, endpoint.Path) ||
			kind == "application/octet-stream" && takesBytes(endpoint.Path) // a page's form cannot send this type either
		if err != nil || !isAllowed {
			hint := "send application/json"
			if kind == formType && takesForm(http.MethodPut, endpoint.Path) {
				hint = "send the form with PUT"
			}
			return unsupportedMediaError("Content-Type", r.Header.Get("Content-Type"), hint)
		}
		if enc := r.Header.Get("Content-Encoding"); enc != "" {
			return unsupportedMediaError("Content-Encoding", enc, "send the body uncompressed")
		}
	}
	return nil
}

// takesBytes reports whether the bodies that are sent to a path are bytes, not JSON.
func takesBytes(path string) bool { return path == "/v1/operator/snapshot" || path == packPath }

// unsupportedMediaError rejects a body because of a header, before reading any of it.
func unsupportedMediaError(header, value, hint string) error {
	const status = http.StatusUnsupportedMediaType
	return &Problem{Title: http.StatusText(status), Status: status, Code: sheaf.Unsupported,
		Detail: fmt.Sprintf("unsupported %s %q", header, value), Field: header, Hint: hint}
}

// knownHost reports whether the API accepts a Host header. It accepts every literal IP address, because a page can make
// a browser send only the page's own host. Of names, it accepts only localhost and the configured ones.
func (a *API) knownHost(host string) bool {
	name := host
	if h, _, err := net.SplitHostPort(host); err == nil {
		name = h
	}
	name = strings.Trim(strings.ToLower(name), "[]")
	return net.ParseIP(name) != nil || name == "localhost" || slices.Contains(a.Hosts, name)
}
