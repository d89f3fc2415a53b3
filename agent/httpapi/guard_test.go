package httpapi

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/agent/httpapi/proxy"
	"github.com/sheaf-run/agent/api"
)

// bareAPI returns the API of an agent that is not a server and knows no others: enough to test requests that are rejected
// before any lookup.
func bareAPI() *API {
	return New(Config{
		Self: func() api.Self { return api.Self{Name: "bare", Region: "global"} }, Health: func(context.Context) api.Health {
			return api.Health{Live: true}
		},
		Logger: slog.New(slog.DiscardHandler),
	})
}

func TestForeignRequestsAreRejected(t *testing.T) {
	h := bareAPI().Handler()
	for _, c := range []struct {
		name, method, path, host, origin, kind, body string
		status                                       int
	}{
		{"own address", "GET", "/v1/agent/self", "127.0.0.1:7610", "", "", "", 200},
		{"localhost", "GET", "/v1/agent/self", "localhost:7610", "http://localhost:7610", "", "", 200},
		{"IPv6", "GET", "/v1/agent/self", "[::1]:7610", "", "", "", 200},
		{"rebound name", "GET", "/v1/agent/self", "evil.example:7610", "", "", "", 403},
		{"foreign page", "GET", "/v1/agent/self", "127.0.0.1:7610", "http://evil.example", "", "", 403},
		{"form", "PUT", "/v1/jobs", "127.0.0.1:7610", "", "application/x-www-form-urlencoded", "a=b", 415},
		{"nothing there", "GET", "/v2/jobs", "127.0.0.1:7610", "", "", "", 404},
	} {
		r := httptest.NewRequest(c.method, c.path, strings.NewReader(c.body))
		r.Host = c.host
		if c.origin != "" {
			r.Header.Set("Origin", c.origin)
		}
		if c.kind != "" {
			r.Header.Set("Content-Type", c.kind)
		}
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if w.Code != c.status {
			t.Errorf("%s: got %d, want %d: %s", c.name, w.Code, c.status, w.Body)
		}
		if c.status >= 400 && w.Header().Get("Content-Type") != "application/problem+json" {
			t.Errorf("%s: got Content-Type %q, want a problem", c.name, w.Header().Get("Content-Type"))
		}
	}
}

// TestPostedFormNamesTheMethod: curl -F uses POST, and the hint said to send JSON.
func TestPostedFormNamesTheMethod(t *testing.T) {
	r, w := httptest.NewRequest(http.MethodPost, "http://127.0.0.1:7610/v1/jobs", strings.NewReader("--b--")), httptest.NewRecorder()
	r.Header.Set("Content-Type", "multipart/form-data; boundary=b")
	bareAPI().Handler().ServeHTTP(w, r)
	if w.Code != http.StatusUnsupportedMediaType || !strings.Contains(w.Body.String(), "with PUT") {
		t.Errorf("got %d %s, want 415 and the method", w.Code, w.Body)
	}
}

// TestForeignRequestsByAnyMethod: Host, Origin and bodies that are not JSON are checked for every method, known or
// unknown.
func TestForeignRequestsByAnyMethod(t *testing.T) {
	h := bareAPI().Handler()
	for _, method := range []string{"GET", "HEAD", "PUT", "POST", "PATCH", "DELETE", "OPTIONS", "TRACE", "NOPE"} {
		for name, c := range map[string]struct {
			header, value string
			status        int
		}{
			"host":          {"Host", "evil.example:7610", 403},
			"origin":        {"Origin", "http://evil.example", 403},
			"opaque origin": {"Origin", "null", 403},
			"form":          {"Content-Type", "text/plain", 415},
			"gzip":          {"Content-Encoding", "gzip", 415},
		} {
			body := ""
			if c.status == http.StatusUnsupportedMediaType {
				if body = "{}"; method == "GET" {
					continue // nobody reads its body
				}
			}
			r := httptest.NewRequest(method, "/v1/jobs", strings.NewReader(body))
			r.Host = "127.0.0.1:7610"
			r.Header.Set("Content-Type", "application/json")
			if c.header == "Host" {
				r.Host = c.value
			} else {
				r.Header.Set(c.header, c.value)
			}
			w := httptest.NewRecorder()
			h.ServeHTTP(w, r)
			if w.Code != c.status {
				t.Errorf("%s with foreign %s: got %d, want %d: %s", method, name, w.Code, c.status, w.Body)
			}
		}
	}
}

// TestServerLimits: the server sets the time and size limits that other tests do not wait for, and its
// connections leave files for the rest of the agent.
func TestServerLimits(t *testing.T) {
	s := bareAPI().HTTPServer()
	if s.ReadHeaderTimeout != headerTimeout || s.IdleTimeout != proxy.IdleTimeout || s.MaxHeaderBytes != maxHeaderBytes {
		t.Errorf("got header timeout %s, idle timeout %s, %d header bytes, want the defaults",
			s.ReadHeaderTimeout, s.IdleTimeout, s.MaxHeaderBytes)
	}
	for _, c := range []struct{ files, configured, connections, perAddress int }{{0, 0, 8192, 1024}, {1 << 20, 0, 8192, 1024},
		{1024, 0, 256, 64}, {2, 0, 1, 1}, {1024, 1000, 1000, 1024}} {
		if got := (Limits{Files: c.files, Connections: c.configured}).withDefaults(); got.Connections != c.connections ||
			got.PerAddress != c.perAddress {
			t.Errorf("%d files, configured %d: got %d connections, %d per address, want %d and %d",
				c.files, c.configured, got.Connections, got.PerAddress, c.connections, c.perAddress)
		}
	}
	for _, e := range endpoints {
		if e.maxBody > 0 && bareAPI().operation(e).BodyReadTimeout != bodyReadTimeout {
			t.Errorf("%s %s: got a body timeout of %s, want %s", e.method, e.path, bareAPI().operation(e).BodyReadTimeout, bodyReadTimeout)
		}
	}
}

func TestEveryEndpointHasACapability(t *testing.T) {
	seen := map[string]bool{}
	for _, e := range endpoints {
		if e.capability == "" || e.summary == "" {
			t.Errorf("%s %s has no capability or no summary", e.method, e.path)
		}
		if seen[e.method+e.path] {
			t.Errorf("%s %s is listed twice", e.method, e.path)
		}
		seen[e.method+e.path] = true
		if (e.method == http.MethodGet || e.method == http.MethodDelete) != (e.maxBody == 0) {
			t.Errorf("%s %s: got a body limit of %d bytes, want 0 only for GET and DELETE", e.method, e.path, e.maxBody)
		}
	}
}
