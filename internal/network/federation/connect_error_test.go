package federation_test

import (
	"net"
	"strconv"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/port"
	"github.com/sheaf-run/agent/internal/network/federation"
	"github.com/sheaf-run/agent/internal/network/pki"
)

// TestConnectErrors: a server that cannot be met is listed as this region's problem, with a remedy, until it is met.
func TestConnectErrors(t *testing.T) {
	t.Parallel()
	number, err := port.Free()
	if err != nil {
		t.Fatal(err)
	}
	address := net.JoinHostPort("127.0.0.1", strconv.Itoa(number))
	for _, c := range []struct {
		name, wantMsg string
		there         func(*testNetwork, *federation.Config) // misconfigures the server there; nil if there is none
	}{
		{"no server", "start a server with a federation block there", nil},
		{"no TLS", "use TLS in all regions or in none", func(_ *testNetwork, c *federation.Config) { c.Trust = nil }},
		{"unknown CA", "add the ca.pem of its region", func(w *testNetwork, c *federation.Config) {
			foreigners := newTestNetwork(t, "us")
			trust, err := pki.LoadTrust(foreigners.cas["us"].Keys(pki.Server, "global", "s1"), w.ca)
			if err != nil {
				t.Fatal(err)
			}
			c.Trust = trust
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newTestNetwork(t, "eu", "us")
			config := func() federation.Config {
				us := w.config("us")
				us.Sockets.Close()
				if us.Sockets, err = federation.Listen("127.0.0.1", number); err != nil {
					t.Fatal(err)
				}
				return us
			}
			stop := func() {}
			if c.there != nil {
				invalid := config()
				c.there(w, &invalid)
				stop = w.start(invalid).stop
			}
			eu := w.start(w.config("eu", address))
			eu.await("the problem", func() bool {
				problem := eu.region("eu").Problem()
				return strings.Contains(problem, address) && strings.Contains(problem, c.wantMsg)
			})
			stop()
			w.start(config())
			eu.awaitReachable("us")
			eu.await("no problem", func() bool { return eu.region("eu").Problem() == "" })
		})
	}
}
