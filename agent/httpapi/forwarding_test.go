package httpapi

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/agent/httpapi/proxy"
	"github.com/sheaf-run/agent/internal/network/gossip"
)

// startGossip joins gossip until the test ends.
func startGossip(t *testing.T, self gossip.Member, join ...string) *gossip.Pool {
	t.Helper()
	p, err := gossip.New(gossip.Config{Self: self, Bind: "127.0.0.1:0", Join: join, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- p.Run(ctx) }()
	t.Cleanup(func() {
		stop()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	<-p.Ready()
	return p
}

// TestClientForwardsToFederatedServers: a client serves its own region, by both names, and forwards other regions only to servers
// that know them.
func TestClientForwardsToFederatedServers(t *testing.T) {
	server := func(name, federation string, handle http.HandlerFunc, join ...string) *gossip.Pool {
		s := httptest.NewServer(handle)
		t.Cleanup(s.Close)
		return startGossip(t,
			gossip.Member{Name: name, Server: name, Address: name, HTTP: s.Listener.Addr().String(), Federation: federation},
			join...)
	}
	federatedServer := server("s2", "us", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, "s2 %s %s", r.URL.Path, r.Header.Get(proxy.HeaderForwardedBy))
	})
	oldServer := server("s1", "", func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("got a request for %s on the server without a federation, want none", r.URL.Path)
	}, federatedServer.Address())
	client := startGossip(t, gossip.Member{Name: "client"}, federatedServer.Address(), oldServer.Address())
	for changed := client.Changed(); len(client.Servers()) < 2; changed = client.Changed() {
		<-changed
	}
	conf := bareAPI().Config
	conf.Gossip = client
	h := New(conf).Handler()
	for path, want := range map[string]string{
		"/v1/region/eu/jobs":             "s2 /v1/region/eu/jobs bare",
		"/v1/region/eu/agent/health":     "s2 /v1/region/eu/agent/health bare",
		"/v1/regions":                    "s2 /v1/regions bare",
		"/v1/region/us/agent/health":     `{"live":true,"ready":false,"region":"us"}`,
		"/v1/region/global/agent/health": `{"live":true,"ready":false,"region":"us"}`,
	} {
		r := httptest.NewRequest(http.MethodGet, path, nil)
		r.Host = "127.0.0.1"
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if got := strings.TrimSpace(w.Body.String()); w.Code != 200 || got != want {
			t.Errorf("%s: got %d %s, want %s", path, w.Code, got, want)
		}
	}
}

// TestErrorDuringUploadIsForwarded: the leader rejects a request without reading its body, while the caller still sends that.
func TestErrorDuringUploadIsForwarded(t *testing.T) {
	const size, want = 32 << 20, "over the quota\n" // more than the buffers of the sockets hold
	leader := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, strings.TrimSpace(want), http.StatusRequestEntityTooLarge)
	}))
	t.Cleanup(leader.Close)
	server := startGossip(t, gossip.Member{Name: "s", Server: "s", Address: "s", HTTP: leader.Listener.Addr().String()})
	conf := bareAPI().Config
	conf.Gossip = startGossip(t, gossip.Member{Name: "client"}, server.Address())
	front := httptest.NewServer(New(conf).Handler())
	t.Cleanup(front.Close)

	for name, c := range map[string]struct {
		header string
		sent   int
	}{
		"the caller reads after sending": {"Expect: 100-continue\r\n", size},
		"the caller is slow":             {"", 1},
	} {
		t.Run(name, func(t *testing.T) {
			conn, err := net.Dial("tcp", front.Listener.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			if err := conn.SetDeadline(time.Now().Add(bodyReadTimeout)); err != nil {
				t.Fatal(err)
			}
			const request = "PUT %s HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/octet-stream\r\n" +
				"Content-Length: %d\r\n%s\r\n%s"
			if _, err := fmt.Fprintf(conn, request, packPath, size, c.header, make([]byte, c.sent)); err != nil {
				t.Fatalf("got %v while sending, want the connection open", err)
			}
			replies := bufio.NewReader(conn)
			resp, err := http.ReadResponse(replies, nil)
			for err == nil && resp.StatusCode == http.StatusContinue {
				resp, err = http.ReadResponse(replies, nil)
			}
			if err != nil {
				t.Fatalf("got %v, want a response", err)
			}
			defer resp.Body.Close()
			got, err := io.ReadAll(resp.Body)
			if err != nil || string(got) != want {
				t.Errorf("got %s with %q, %v, want %q", resp.Status, got, err, want)
			}
		})
	}
}
