package agent

import (
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// TestLoopbackServesOnlyOwner: without acl or insecure, other users of the machine get nothing, and the owner's agents join each other.
func TestLoopbackServesOnlyOwner(t *testing.T) {
	needs.Root(t)
	const rejection = "this agent answers only"
	server := startAgent(t, Config{Name: "s", Ports: &Ports{}, Server: &ServerConfig{Enabled: true}})
	if err := getSelf(t, api.Config{Address: server.HTTPAddress()}); err != nil {
		t.Errorf("owner: got %v, want no error", err)
	}
	if got := runAsOtherUser(t, server.HTTPAddress()); strings.Count(got, rejection) != 2 || !strings.Contains(got, "insecure = true") {
		t.Errorf("another user: got %s, want two rejections with the remedy", got)
	}
	client := startAgent(t, Config{Name: "c", Ports: &Ports{}, Join: []string{server.gossip.Address()},
		Client: &ClientConfig{Enabled: true, Drivers: []string{}}})
	awaitCondition(t, "the client has joined", func() bool { return server.server.Snapshot().Node(client.clients[0].ID()) != nil })

	open := startAgent(t, Config{Name: "o", Ports: &Ports{}, Server: &ServerConfig{Enabled: true}, Insecure: true})
	if got := runAsOtherUser(t, open.HTTPAddress()); strings.Contains(got, "submit: "+rejection) || !strings.Contains(got, "submit: ") {
		t.Errorf("another user with insecure: got %s, want the submission read", got)
	}
}

// TestOwnerListener: a rejected connection is closed, and does not end the listener.
func TestOwnerListener(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer l.Close()
	dial := func() net.Conn {
		c, err := net.Dial("tcp", l.Addr().String())
		must(t, err)
		t.Cleanup(func() { c.Close() })
		return c
	}
	other, own := dial(), dial()
	accepted, err := ownerListener{l, func(c net.Conn) error {
		if c.RemoteAddr().String() == other.LocalAddr().String() {
			return errors.New("another user")
		}
		return nil
	}}.Accept()
	must(t, err)
	defer accepted.Close()
	if got, want := accepted.RemoteAddr().String(), own.LocalAddr().String(); got != want {
		t.Fatalf("got the connection of %s, want that of %s", got, want)
	}
	if _, err := other.Read(make([]byte, 1)); err == nil {
		t.Error("rejected connection: got data, want it closed")
	}
}
