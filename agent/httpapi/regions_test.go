package httpapi_test

import (
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/agent"
	"github.com/sheaf-run/agent/agent/httpapi"
	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/port"
	"github.com/sheaf-run/agent/internal/network/federation"
)

// freePort returns a port for a federation to meet at.
func freePort(t testing.TB) int {
	t.Helper()
	p, err := port.Free()
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// bootstrapFederation makes a dev agent the first region of a federation, which others join at a port.
func bootstrapFederation(region string, port int) func(*agent.Config) {
	return func(c *agent.Config) {
		c.Ports.Federation = port
		c.Federation = &agent.FederationConfig{Name: region}
	}
}

// joinFederation makes a dev agent a region of the federation that another region founded at a port.
func joinFederation(region, authoritative string, port int) func(*agent.Config) {
	return func(c *agent.Config) {
		c.Federation = &agent.FederationConfig{Name: region, Authoritative: authoritative,
			Join: []string{fmt.Sprintf("127.0.0.1:%d", port)}}
	}
}

// federated starts a dev agent in each of the regions eu and us, and returns them once us can reach eu. The edits are
// for eu.
func federated(t testing.TB, edits ...func(*agent.Config)) (eu, us *testAgent) {
	t.Helper()
	p := freePort(t)
	eu = startAgent(t, append(edits, bootstrapFederation("eu", p))...)
	us = startAgent(t, joinFederation("us", "eu", p))
	us.awaitRegion("eu")
	return eu, us
}

// awaitRegion waits until the agent can reach a region.
func (s *testAgent) awaitRegion(name string) {
	s.t.Helper()
	await(s.t, "region "+name+" can be reached", func() (bool, any) {
		_, _, body := s.call("GET", "/v1/regions/status", "")
		var regions []api.Region
		if err := json.Unmarshal([]byte(body), &regions); err != nil {
			s.t.Fatal(err, body)
		}
		return slices.ContainsFunc(regions, func(x api.Region) bool { return x.Name == name && x.Reachable }), body
	})
}

// viaOtherRegion returns the API of region eu as an agent of region us serves it.
func viaOtherRegion(t testing.TB, edits ...func(*agent.Config)) *testAgent {
	_, us := federated(t, edits...)
	us.region = "eu"
	return us
}

func TestRegions(t *testing.T) {
	eu, us := federated(t)
	eu.runMockJob("there", 1)
	for _, c := range []struct {
		path     string
		status   int
		wantBody string
	}{
		{"/v1/jobs", 200, "[]"},
		{"/v1/region/us/jobs", 200, "[]"},
		{"/v1/region/global/jobs", 200, "[]"},
		{"/v1/region/eu/jobs", 200, `"id":"there"`},
		{"/v1/region/eu/livez", 200, "ok"},
		{"/v1/region/us/livez", 200, "ok"},
		{"/v1/region/eu/regions", 200, `["eu","us"]`},
		{"/v1/region/eu/agent/monitor?agent=nobody", 404, `there is no agent \"nobody\"`},
		{"/v1/region/eu/nope", 404, "there is nothing at GET /v1/nope"},
		{"/v1/region/mars/jobs", 404, `"hint":"known: eu, us"`},
		{"/v1/region/eu/region/us/jobs", 404, `region \"eu\" has nothing at`},
		{"/v1/region/us/region/eu/jobs", 404, `region \"us\" has nothing at`},
		{"/v1/region/us/%72egion/eu/jobs", 404, `region \"us\" has nothing at`},
		{"/v1/region/eu//jobs", 404, `region \"eu\" has nothing at`},
		{"/v1/region/eu/", 404, `region \"eu\" has nothing at`},
		{"/v1/region/eu", 404, "there is nothing at GET /v1/region/eu"},
		{"/v1/regions", 200, `["eu","us"]`},
		{"/v1/regions/status", 200, `"own_name":"global"`},
	} {
		if status, _, body := us.call("GET", c.path, ""); status != c.status || !strings.Contains(body, c.wantBody) {
			t.Errorf("%s: got %d %s\nwant %d and %s", c.path, status, body, c.status, c.wantBody)
		}
	}
}

// TestWithoutAFederation: an agent knows only its own region, and says how to join others.
func TestWithoutAFederation(t *testing.T) {
	s := startAgent(t)
	for _, c := range []struct {
		path     string
		status   int
		wantBody string
	}{
		{"/v1/region/global/agent/self", 200, `"region":"global"`},
		{"/v1/region/global/jobs", 200, "[]"},
		{"/v1/region/eu/jobs", 404,
			`knows only its own region, \"global\"","field":"region","hint":"to join other regions, add a federation block`},
		{"/v1/regions", 200, `["global"]`},
		{"/v1/regions/status", 200, `"leader":true`},
	} {
		if status, _, body := s.call("GET", c.path, ""); status != c.status || !strings.Contains(body, c.wantBody) {
			t.Errorf("%s: got %d %s\nwant %d and %s", c.path, status, body, c.status, c.wantBody)
		}
	}
}

// TestUnreachableRegion: requests for a region that is gone fail, and report when it was last heard of.
func TestUnreachableRegion(t *testing.T) {
	p := freePort(t)
	us := startAgent(t, bootstrapFederation("us", p))
	t.Run("while it is there", func(t *testing.T) {
		startAgent(t, joinFederation("eu", "us", p))
		us.awaitRegion("eu")
	})
	status, _, body := us.call("GET", "/v1/region/eu/jobs", "")
	if status != 503 || !strings.Contains(body, `region \"eu\" cannot be reached: last heard of`) {
		t.Errorf("got %d %s, want 503 with the last contact", status, body)
	}
}

// fakeFederation is a federation whose regions all are the server at one address.
type fakeFederation struct {
	*http.Transport
	address string
}

func (fakeFederation) Name() string                           { return "us" }
func (fakeFederation) List() []federation.Region              { return nil }
func (e fakeFederation) To(string) (http.RoundTripper, error) { return e, nil }

func (e fakeFederation) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.URL.Scheme, r.URL.Host, r.Host = "http", e.address, ""
	return e.Transport.RoundTrip(r)
}

// TestForwardingIsTransparent: bodies pass in both directions as they arrive, and headers and replies unchanged.
func TestForwardingIsTransparent(t *testing.T) {
	arrived, read := make(chan string), make(chan string)
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for name, want := range map[string]string{"Range": "bytes=5-", "If-None-Match": `"x"`, "X-Sheaf-Token": "secret",
			"Accept-Encoding": "", "Origin": ""} {
			if got := r.Header.Get(name); got != want {
				t.Errorf("%s: got %q, want %q", name, got, want)
			}
		}
		if r.RequestURI != "/v1/operator/snapshot?a=%2F&a=b" {
			t.Error(r.RequestURI)
		}
		b := make([]byte, 8)
		for {
			n, err := r.Body.Read(b)
			if n > 0 {
				arrived <- string(b[:n])
			}
			if err != nil {
				break
			}
		}
		w.Header().Set("Content-Range", "bytes 5-9/10")
		w.Header().Set("ETag", `"y"`)
		w.WriteHeader(http.StatusPartialContent)
		if err := http.NewResponseController(w).Flush(); err != nil {
			t.Error(err)
		}
		for text := range read {
			if _, err := io.WriteString(w, text); err != nil || http.NewResponseController(w).Flush() != nil {
				t.Error("the reader disconnected")
			}
		}
	}))
	defer other.Close()
	to := fakeFederation{&http.Transport{DisableCompression: true}, other.Listener.Addr().String()}
	defer to.CloseIdleConnections()
	front := httptest.NewServer(httpapi.New(httpapi.Config{
		Self: func() api.Self { return api.Self{Name: "front", Region: "global"} }, Logger: slog.New(slog.DiscardHandler), Regions: to,
	}).Handler())
	defer front.Close()
	body, up := io.Pipe()
	req, err := http.NewRequest(http.MethodPut, front.URL+"/v1/region/eu/operator/snapshot?a=%2F&a=b", body)
	if err != nil {
		t.Fatal(err)
	}
	for name, value := range map[string]string{"Content-Type": "application/octet-stream", "Range": "bytes=5-", "If-None-Match": `"x"`,
		"X-Sheaf-Token": "secret", "Origin": front.URL} {
		req.Header.Set(name, value)
	}
	req.Header["Accept-Encoding"] = nil
	go func() {
		for _, text := range []string{"one", "two"} { // the second is sent once the first has arrived
			_, _ = io.WriteString(up, text)
			if got := <-arrived; got != text {
				t.Errorf("sent %q, got %q upstream, want the same", text, got)
			}
		}
		up.Close()
	}()
	resp, err := front.Client().Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusPartialContent || resp.Header.Get("ETag") != `"y"` || resp.Header.Get("Content-Range") == "" ||
		len(resp.Header.Values("X-Frame-Options")) != 1 {
		t.Errorf("got %s %v, want the upstream's status and headers", resp.Status, resp.Header)
	}
	b := make([]byte, 8)
	for _, text := range []string{"three", "four"} {
		read <- text
		if n, err := resp.Body.Read(b); err != nil || string(b[:n]) != text {
			t.Errorf("upstream sent %q, got %q, %v, want the same", text, b[:n], err)
		}
	}
	close(read)
}
