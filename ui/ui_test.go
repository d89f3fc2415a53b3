package ui

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// TestHandler: addresses of views open the page, also those that look like files, and a missing module is an error
// instead of a page that no browser can run.
func TestHandler(t *testing.T) {
	for _, tt := range []struct {
		path, accept string
		code         int
		kind         string
	}{
		{"/ui/", "text/html", 200, "text/html; charset=utf-8"},
		{"/ui/", "*/*", 200, "text/html; charset=utf-8"},
		{"/ui/run/v1.2", "", 200, "text/html; charset=utf-8"},
		{"/ui/run/a.js", "text/html,*/*", 200, "text/html; charset=utf-8"},
		{"/ui/app.js", "*/*", 200, "text/javascript; charset=utf-8"},
		{"/ui/views/run.js", "*/*", 200, "text/javascript; charset=utf-8"},
		{"/ui/../ui.go", "*/*", 404, ""},
		{"/ui/missing.js", "*/*", 404, ""},
	} {
		r, w := httptest.NewRequest(http.MethodGet, "/", nil), httptest.NewRecorder()
		r.URL.Path = tt.path
		r.Header.Set("Accept", tt.accept)
		Handler().ServeHTTP(w, r)
		if got := w.Header().Get("Content-Type"); w.Code != tt.code || tt.kind != "" && got != tt.kind {
			t.Errorf("%s: got %d %s, want %d %s", tt.path, w.Code, got, tt.code, tt.kind)
		}
		if csp := w.Header().Get("Content-Security-Policy"); tt.code == 200 &&
			(strings.Contains(csp, "unsafe") || !strings.HasPrefix(csp, "default-src 'none'")) {
			t.Errorf("%s: got policy %q, want a strict one", tt.path, csp)
		}
	}
}
