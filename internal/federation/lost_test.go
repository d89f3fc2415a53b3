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

	"github.com/sheaf-run/agent/e2e/port"
	"github.com/sheaf-run/agent/internal/federation"
	"github.com/sheaf-run/agent/sheaf"
)

// limit is how long a lost region may go unnoticed.
const limit = 5 * time.Second

// TestUnresponsiveRegion: a region that drops all packets is noticed in time. Requests to it fail then, also those under way,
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
	cut := time.Now()
	eu.await("that us is lost", func() bool { return !eu.region("us").Reachable })
	if elapsed := time.Since(cut); elapsed > limit {
		t.Errorf("noticed after %s", elapsed)
	}
	if err := <-waits; sheaf.ClassOf(err) != sheaf.Unavailable || time.Since(cut) > limit {
		t.Errorf("a request under way ended after %s: %v", time.Since(cut), err)
	}
	if err := <-calls; status.Code(err) != codes.Unavailable || time.Since(cut) > limit {
		t.Errorf("a call under way ended after %s: %v", time.Since(cut), err)
	}
	if logged := eu.region("us").Problem(); !strings.Contains(logged, remote.Address()+": it does not answer; open port ") {
		t.Errorf("the problem of the lost region is %q", logged)
	}
	started := time.Now()
	_, err = eu.To("us")
	if sheaf.ClassOf(err) != sheaf.Unavailable || !strings.Contains(err.Error(), "last heard of ") {
		t.Errorf("To: %v", err)
	}
	if _, connErr := eu.Connect("us"); sheaf.ClassOf(connErr) != sheaf.Unavailable {
		t.Errorf("Connect: %v", connErr)
	}
	if _, err = to.RoundTrip(request(t, http.MethodGet, "/v1/jobs", nil)); sheaf.ClassOf(err) != sheaf.Unavailable {
		t.Errorf("a new request: %v", err)
	}
	if elapsed := time.Since(started); elapsed > time.Second {
		t.Errorf("requests to a lost region took %s", elapsed)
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
	if r := eu.region("us"); len(r.Servers) != 1 || r.Heard.IsZero() {
		t.Errorf("a lost region is listed as %+v", r)
	}
	us = w.start(w.config("us", ap.Address()))
	eu.awaitReachable("us")
	ap.awaitReachable("us")
	us.awaitReachable("eu", "ap")
	if r := eu.region("us"); len(r.Servers) != 1 || r.Servers[0].Address != us.Address() {
		t.Errorf("the region has returned as %+v", r)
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

	retryable := w.config("eu")
	retryable.KnownFile = c.KnownFile
	eu = w.start(retryable)
	if _, err := eu.To("us"); sheaf.ClassOf(err) != sheaf.Unavailable || !strings.Contains(err.Error(), "last heard of ") {
		t.Errorf("To a region from before the restart: %v", err)
	}
	w.start(remote())
	eu.awaitReachable("us")
	eu.stop()

	if err := os.WriteFile(c.KnownFile, []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	retryable = w.config("eu")
	defer retryable.Sockets.Close()
	retryable.KnownFile = c.KnownFile
	if _, err := federation.New(retryable); sheaf.ClassOf(err) != sheaf.Invalid || !strings.Contains(err.Error(), c.KnownFile) {
		t.Errorf("with a damaged file: %v", err)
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
			t.Errorf("forget %s: %v", name, err)
		}
	}
	us.stop()
	eu.await("that us is lost", func() bool { return !eu.region("us").Reachable })
	if err := eu.Forget("us"); err != nil {
		t.Error(err)
	}
	_, err := eu.To("us")
	if sheaf.ClassOf(err) != sheaf.NotFound || !strings.Contains(hint(err), "eu") {
		t.Errorf("To a forgotten region: %v", err)
	}
	retryable := w.config("us", eu.Address())
	retryable.Cluster = func() string { return "rebuilt" }
	w.start(retryable)
	eu.awaitReachable("us")
}
