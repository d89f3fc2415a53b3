package federation_test

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/network/federation"
	"github.com/sheaf-run/agent/sheaf"
)

func serving(handle http.HandlerFunc) func(*federation.Federation) {
	return func(f *federation.Federation) { f.Serve(handle) }
}

func request(t *testing.T, method, path string, body io.Reader) *http.Request {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, "http://region"+path, body)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func hint(err error) string {
	var e *sheaf.Error
	if errors.As(err, &e) {
		return e.Hint
	}
	return ""
}

// echo returns each line of the body immediately, after the name of the calling region.
func echo(w http.ResponseWriter, r *http.Request) {
	c := http.NewResponseController(w)
	_ = c.EnableFullDuplex()
	from, _ := federation.Caller(r.Context())
	_, _ = io.WriteString(w, from+" "+r.Method+" "+r.URL.RequestURI()+" "+r.Header.Get("X-Sheaf-Token")+"\n")
	_ = c.Flush()
	for lines := bufio.NewScanner(r.Body); lines.Scan(); _ = c.Flush() {
		_, _ = io.WriteString(w, lines.Text()+"\n")
	}
}

func TestRequests(t *testing.T) {
	t.Parallel()
	for name, regions := range map[string][]string{"plain": nil, "TLS": {"eu", "us"}} {
		t.Run(name, func(t *testing.T) {
			w := newTestNetwork(t, regions...)
			us := w.start(w.config("us"), serving(echo))
			eu := w.start(w.config("eu", us.Address()), serving(echo))
			eu.awaitReachable("us")
			for _, to := range []string{"us", "eu"} {
				transport, err := eu.To(to)
				if err != nil {
					t.Fatal(err)
				}
				in, out := io.Pipe()
				r := request(t, http.MethodPut, "/v1/jobs?stale=true", in)
				r.Header.Set("X-Sheaf-Token", "secret")
				resp, err := transport.RoundTrip(r)
				if err != nil {
					t.Fatal(err)
				}
				lines := bufio.NewReader(resp.Body)
				if line, err := lines.ReadString('\n'); line != "eu PUT /v1/jobs?stale=true secret\n" {
					t.Errorf("%s: got %q, %v, want the caller, request line and token", to, line, err)
				}
				for _, line := range []string{"one\n", "two\n"} { // each one arrives before the next is sent
					if _, err := io.WriteString(out, line); err != nil {
						t.Fatal(err)
					}
					if got, err := lines.ReadString('\n'); got != line {
						t.Errorf("%s: got echo %q, %v, want %q", to, got, err, line)
					}
				}
				out.Close()
				if rest, err := io.ReadAll(lines); len(rest) > 0 || err != nil {
					t.Errorf("%s: got trailing %q, %v, want none", to, rest, err)
				}
				resp.Body.Close()
			}
			if _, err := eu.To("nowhere"); sheaf.ClassOf(err) != sheaf.NotFound || hint(err) != "known: eu, us" {
				t.Errorf("To an unknown region: got %v with hint %s, want class not found with the known ones", err, hint(err))
			}
		})
	}
}

// TestNoThirdRegion: a region does not forward the requests of another one.
func TestNoThirdRegion(t *testing.T) {
	t.Parallel()
	w := newTestNetwork(t)
	us := w.start(w.config("us"), serving(echo))
	eu := w.start(w.config("eu", us.Address()))
	eu.awaitReachable("us")
	transport, err := eu.To("us")
	if err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]int{"/v1/region/ap/jobs": http.StatusBadRequest, "/v1/region/us/jobs": http.StatusOK} {
		resp, err := transport.RoundTrip(request(t, http.MethodGet, path, nil))
		if err != nil {
			t.Fatal(err)
		}
		data, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		if resp.StatusCode != want || want != http.StatusOK && !strings.Contains(string(data), `"code":"invalid"`) {
			t.Errorf("%s: got %s %s, want status %d", path, resp.Status, data, want)
		}
	}
}

// TestLeaderFirst: requests and calls go to the leader, follow it, and reach another server if it is gone.
func TestLeaderFirst(t *testing.T) {
	t.Parallel()
	w := newTestNetwork(t, "eu", "us")
	var servers []*member
	var received atomic.Value
	for _, name := range []string{"s1", "s2", "s3"} {
		c := w.config("us")
		if len(servers) > 0 {
			c.Join = []string{servers[0].Address()}
		}
		c.Server, c.Trust = name, w.trust(w.cas["us"], "global", name)
		servers = append(servers,
			w.start(c, serving(func(http.ResponseWriter, *http.Request) { received.Store(name) }), func(f *federation.Federation) {
				grpc_health_v1.RegisterHealthServer(f, &health{name: name})
			}))
	}
	eu := w.start(w.config("eu", servers[1].Address()))
	eu.await("three servers", func() bool { return len(eu.region("us").Servers) == 3 })
	conn, err := eu.Connect("us")
	if err != nil {
		t.Fatal(err)
	}
	requester := func(want string) {
		t.Helper()
		transport, err := eu.To("us")
		if err != nil {
			t.Fatal(err)
		}
		resp, err := transport.RoundTrip(request(t, http.MethodGet, "/", nil))
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if got := received.Load(); want != "" && got != want {
			t.Errorf("request: got server %v, want %s", got, want)
		}
		closing, cancel := context.WithTimeout(t.Context(), waitTimeout)
		defer cancel()
		conn.WaitForStateChange(closing, connectivity.Ready) // until the last leader's connection is closed
		_, err = grpc_health_v1.NewHealthClient(conn).Check(t.Context(), &grpc_health_v1.HealthCheckRequest{}, grpc.WaitForReady(true))
		if status.Code(err) != codes.Unknown || want != "" && status.Convert(err).Message() != want+" for eu" {
			t.Errorf("call: got %v, want a response from %s", err, want)
		}
	}
	for i, name := range []string{"s2", "s3"} {
		servers[1+i].Lead(true)
		eu.await(name+" as the leader", func() bool { return eu.region("us").Servers[1+i].Leader })
		requester(name)
	}
	servers[2].stop()
	servers[1].Lead(false)
	eu.await("that the leader is gone", func() bool {
		r := eu.region("us")
		for _, s := range r.Servers {
			if s.Leader && s.Reachable {
				return false
			}
		}
		return true
	})
	requester("")
}

// health is a service that responds with its server's name and the caller's region.
type health struct {
	grpc_health_v1.UnimplementedHealthServer
	name  string
	hangs <-chan struct{} // if set, responds wait until it is closed
}

func (h *health) Check(ctx context.Context, _ *grpc_health_v1.HealthCheckRequest) (*grpc_health_v1.HealthCheckResponse, error) {
	if h.hangs != nil {
		<-h.hangs
	}
	from, _ := federation.Caller(ctx)
	return nil, errors.New(h.name + " for " + from)
}

func (h *health) Watch(_ *grpc_health_v1.HealthCheckRequest, st grpc.ServerStreamingServer[grpc_health_v1.HealthCheckResponse]) error {
	from, _ := federation.Caller(st.Context())
	return errors.New(h.name + " for " + from)
}
