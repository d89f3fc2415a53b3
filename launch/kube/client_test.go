package kube

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// fakeAPI is an API server without a network, so that it works with the clock of synctest.
type fakeAPI func(w http.ResponseWriter, r *http.Request, body object)

func (f fakeAPI) RoundTrip(r *http.Request) (*http.Response, error) {
	var body object
	_ = json.NewDecoder(r.Body).Decode(&body) // most requests have none
	w := httptest.NewRecorder()
	f(w, r, body)
	if w.Body.Len() == 0 {
		_, _ = io.WriteString(w, "{}")
	}
	return w.Result(), nil
}

// template returns that of a command's session with this server.
func (f fakeAPI) template() *template {
	s := &session{Supplier: &Supplier{Say: func(string) {}, Command: &Command{}}, name: "sheaf",
		client: &client{http: &http.Client{Transport: f}, server: "http://localhost", namespace: "team"}}
	return &template{session: s, pool: sheaf.PoolStatus{Pool: sheaf.Pool{Launcher: &sheaf.PoolLauncher{}}}}
}

// TestRetry: a quota that was not counted yet ended the command, and Retry-After was ignored.
func TestRetry(t *testing.T) {
	for _, c := range []struct {
		code                int
		message, retryAfter string
		want                time.Duration
	}{
		{http.StatusForbidden, `pods "p" is forbidden: status unknown for quota: team, resources: pods`, "", 100 * time.Millisecond},
		{http.StatusTooManyRequests, "too many requests", "40", 40 * time.Second},
		{http.StatusTooManyRequests, "too many requests", "86400", transientTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			s := fakeAPI(func(w http.ResponseWriter, _ *http.Request, _ object) {
				if time.Since(began) == 0 {
					w.Header().Set("Retry-After", c.retryAfter)
					w.WriteHeader(c.code)
					_ = json.NewEncoder(w).Encode(object{"message": c.message, "details": object{"kind": "pods", "name": "p"}})
				}
			}).template()
			if _, err := s.createObject(t.Context(), object{"kind": "Pod"}); err != nil || time.Since(began) != c.want {
				t.Errorf("%s: got %v after %v, want success after %v", c.message, err, time.Since(began), c.want)
			}
		})
	}
}
