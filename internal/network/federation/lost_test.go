package federation_test

import (
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/e2e/rig/port"
	"github.com/sheaf-run/agent/internal/network/federation"
	"github.com/sheaf-run/agent/sheaf"
)

// TestDetectionTime: a lost region must be noticed within 5 s.
func TestDetectionTime(t *testing.T) {
	if got := federation.DetectionTime; got >= 5*time.Second {
		t.Errorf("got a probe interval and timeout of %s together, want less than 5s", got)
	}
}

// TestUnresponsiveRegion: a region that drops all packets is noticed. Requests to it fail then, also those in flight,
// and it is found again.
func TestUnresponsiveRegion(t *testing.T) {
	w := newTestNetwork(t, "eu", "us")
	us := w.config("us")
	us.Sockets.Close()
	var network *relay
	network, us.Sockets = newRelay(t)
	us.Advertise = relayHost
	hangs := make(chan struct{})
	t.Cleanup(func() { close(hangs) })
	remote := w.start(us, serving(func(http.ResponseWriter, *http.Request) { <-hangs }), func(f *federation.Federation) {
		grpc_health_v1.RegisterHealthServer(f, &health{hangs: hangs})
	})
	eu := w.start(w.config("eu", remote.Address()))
	eu.awaitReachable("us")

	to, err := eu.To("us")
	if err != nil {
		t.Fatal(err)
	}
	conn, err := eu.Connect("us")
	if err != nil {
		t.Fatal(err)
	}
	calls := make(chan error, 1)
	go func() {
		_, err := grpc_health_v1.NewHealthClient(conn).Check(t.Context(), &grpc_health_v1.HealthCheckRequest{})
		calls <- err
	}()
	waits := make(chan error, 1)
	go func() {
		_, err := to.RoundTrip(request(t, http.MethodGet, "/v1/jobs", nil))
		waits <- err
	}()
	network.freeze(true)
	eu.await("that us is lost", func() bool { return !eu.region("us").Reachable })
	if err := <-waits; sheaf.ClassOf(err) != sheaf.Unavailable {
		t.Errorf("request in flight: got %v, want class unavailable", err)
	}
	if err := <-calls; status.Code(err) != codes.Unavailable {
		t.Errorf("call in flight: got %v, want code unavailable", err)
	}
	if problem := eu.region("us").Problem(); !strings.Contains(problem, remote.Address()+": it does not answer; open port ") {
		t.Errorf("lost region: got problem %q, want a hint about the port", problem)
	}
	_, err = eu.To("us")
	if sheaf.ClassOf(err) != sheaf.Unavailable || !strings.Contains(err.Error(), "last heard of ") {
		t.Errorf("To: got %v, want class unavailable with the last contact", err)
	}
	if _, connErr := eu.Connect("us"); sheaf.ClassOf(connErr) != sheaf.Unavailable {
		t.Errorf("Connect: got %v, want class unavailable", connErr)
	}
	if _, err = to.RoundTrip(request(t, http.MethodGet, "/v1/jobs", nil)); sheaf.ClassOf(err) != sheaf.Unavailable {
		t.Errorf("new request: got %v, want class unavailable", err)
	}
	network.freeze(false)
	eu.awaitReachable("us")
}

// TestRestartedRegion: a region that stopped is found again, although the others have no address to join, and also if it
// returns with another address.
func TestRestartedRegion(t *testing.T) {
	t.Parallel()
	w := newTestNetwork(t, "eu", "us", "ap")
	eu := w.start(w.config("eu"))
	us := w.start(w.config("us", eu.Address()))
	ap := w.start(w.config("ap", us.Address()))
	eu.awaitReachable("us", "ap")
	ap.awaitReachable("us", "eu")

	us.stop()
	eu.await("that us is lost", func() bool { return !eu.region("us").Reachable })
	ap.await("that us is lost", func() bool { return !ap.region("us").Reachable })
	if r := eu.region("us"); len(r.Servers) != 1 || r.LastContact.IsZero() {
		t.Errorf("lost region: got %+v, want one server and its last contact", r)
	}
	us = w.start(w.config("us", ap.Address()))
	eu.awaitReachable("us")
	ap.awaitReachable("us")
	us.awaitReachable("eu", "ap")
	if r := eu.region("us"); len(r.Servers) != 1 || r.Servers[0].Address != us.Address() {
		t.Errorf("restarted region: got %+v, want its new address", r)
	}
}

// TestRestartDuringPartition: a restarted server still knows a region that cannot be reached, and finds it without addresses to
// join.
func TestRestartDuringPartition(t *testing.T) {
	t.Parallel()
	w := newTestNetwork(t, "eu", "us")
	c := w.config("eu")
	c.KnownFile = t.TempDir() + "/federation/regions.json"
	eu := w.start(c)
	number, err := port.Free()
	if err != nil {
		t.Fatal(err)
	}
	remote := func(join ...string) federation.Config {
		c := w.config("us", join...)
		c.Sockets.Close()
		if c.Sockets, err = federation.Listen("127.0.0.1", number); err != nil {
			t.Fatal(err)
		}
		return c
	}
	us := w.start(remote(eu.Address()))
	eu.awaitReachable("us")
	us.stop()
	eu.stop()

	restarted := w.config("eu")
	restarted.KnownFile = c.KnownFile
	eu = w.start(restarted)
	if _, err := eu.To("us"); sheaf.ClassOf(err) != sheaf.Unavailable || !strings.Contains(err.Error(), "last heard of ") {
		t.Errorf("To a region from before the restart: got %v, want class unavailable with the last contact", err)
	}
	w.start(remote())
	eu.awaitReachable("us")
	eu.stop()

	if err := os.WriteFile(c.KnownFile, []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	restarted = w.config("eu")
	defer restarted.Sockets.Close()
	restarted.KnownFile = c.KnownFile
	if _, err := federation.New(restarted); sheaf.ClassOf(err) != sheaf.Invalid || !strings.Contains(err.Error(), c.KnownFile) {
		t.Errorf("corrupt file: got %v, want class invalid with its path", err)
	}
}

func TestForget(t *testing.T) {
	t.Parallel()
	w := newTestNetwork(t)
	eu := w.start(w.config("eu"))
	us := w.start(w.config("us", eu.Address()))
	eu.awaitReachable("us")
	for _, name := range []string{"us", "eu"} {
		if err := eu.Forget(name); sheaf.ClassOf(err) != sheaf.Conflict {
			t.Errorf("forget %s: got %v, want class conflict", name, err)
		}
	}
	us.stop()
	eu.await("that us is lost", func() bool { return !eu.region("us").Reachable })
	if err := eu.Forget("us"); err != nil {
		t.Error(err)
	}
	_, err := eu.To("us")
	if sheaf.ClassOf(err) != sheaf.NotFound || !strings.Contains(hint(err), "eu") {
		t.Errorf("To a forgotten region: got %v, want class not found with the known ones", err)
	}
	restarted := w.config("us", eu.Address())
	restarted.Cluster = func() string { return "rebuilt" }
	w.start(restarted)
	eu.awaitReachable("us")
}
