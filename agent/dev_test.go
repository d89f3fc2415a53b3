package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/testkit/needs"
	"github.com/sheaf-run/agent/sheaf"
)

// otherUID is another user than the one who runs the tests.
const otherUID = 65534

// otherUserEnv is the environment variable that makes the test binary call the agent at an address.
const otherUserEnv = "SHEAF_TEST_ASK"

// callAsOtherUser tries to submit a job and to create the first token, and prints the responses.
func callAsOtherUser(address string) {
	c, err := api.New(api.Config{Address: address})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer c.Close()
	_, err = c.Submit(context.Background(), api.SubmitRequest{Job: sheaf.Job{Name: "x"}})
	fmt.Println("submit:", errorWithHint(err))
	_, err = c.BootstrapACL(context.Background(), "")
	fmt.Println("bootstrap:", errorWithHint(err))
}

// runAsOtherUser returns the output of callAsOtherUser in a process of another user.
func runAsOtherUser(t *testing.T, address string) string {
	t.Helper()
	cmd := exec.Command("/proc/self/exe") // others may lack access to the path of the test binary
	cmd.Env = []string{otherUserEnv + "=" + address}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: otherUID, Gid: otherUID}}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("call as another user: %v: %s", err, out)
	}
	return string(out)
}

// startDev runs a dev agent with two clients until the test ends.
func startDev(t *testing.T, opts Options, change func(*Config)) *Agent {
	t.Helper()
	conf := DevConfig("", Ports{})
	conf.Client.Drivers = []string{}
	if change != nil {
		change(&conf)
	}
	opts.Dev, opts.Clients = true, 2
	return startAgentWith(t, conf, opts)
}

// ping reports whether an agent's gossip responds to a packet without a key.
func ping(t *testing.T, a *Agent) error {
	t.Helper()
	conf := memberlist.DefaultLocalConfig()
	conf.Name, conf.BindAddr, conf.BindPort, conf.Label = "stranger", "127.0.0.1", 0, "sheaf/global"
	conf.Logger = log.New(io.Discard, "", 0)
	list, err := memberlist.Create(conf)
	if err != nil {
		t.Fatal(err)
	}
	defer list.Shutdown()
	addr, err := net.ResolveUDPAddr("udp", a.gossip.Address())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := list.Ping(a.conf.Name, addr); err != nil {
		return err
	}
	_, err = list.Join([]string{a.gossip.Address()})
	return err
}

// TestDevIsPrivate: a dev agent runs any program for its callers, so other users of the machine get nothing from any of
// its ports. Its own user needs no token.
func TestDevIsPrivate(t *testing.T) {
	needs.Root(t)
	a := startDev(t, Options{}, nil)
	if err := getSelf(t, api.Config{Address: a.HTTPAddress(), Token: "set by habit"}); err != nil {
		t.Errorf("owner: got %v, want no error", err)
	}
	if got := runAsOtherUser(t, a.HTTPAddress()); strings.Count(got, "this agent answers only") != 2 || !strings.Contains(got, "-open") {
		t.Errorf("another user: got unexpected output %s", got)
	}
	for _, address := range []string{a.rpcListener.Addr().String(), a.extraClients[0].listener.Addr().String()} {
		conn, err := wire.Dialer{}.Server(address)
		if err != nil {
			t.Fatal(err)
		}
		for method, message := range hostileMessages(string(a.clients[0].ID())) {
			if err := invoke(t, conn, method, message); status.Code(err) != codes.Unavailable {
				t.Errorf("%s without a key: got %v, want Unavailable", method, err)
			}
		}
		conn.Close()
		if err := sendRaftHeartbeat(t, address); !errors.Is(err, io.EOF) && !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("raft without a key: got %v, want a closed connection", err)
		}
	}
	if err := ping(t, a); err == nil {
		t.Error("gossip without a key: got a response, want none")
	}
}

// sendRaftHeartbeat sends a heartbeat of raft's, and returns the error of reading the response.
func sendRaftHeartbeat(t *testing.T, address string) error {
	t.Helper()
	conn, err := wire.Dialer{}.Raft(t.Context(), address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := conn.Write(make([]byte, 64)); err != nil {
		return err
	}
	if err := conn.SetReadDeadline(time.Now().Add(testTimeout)); err != nil {
		t.Fatal(err)
	}
	_, err = io.ReadAll(conn)
	if err == nil {
		return io.EOF
	}
	return err
}

// TestDevWithACL: others may use tokens, but only the agent's user can create the first one.
func TestDevWithACL(t *testing.T) {
	needs.Root(t)
	a := startDev(t, Options{}, func(c *Config) { c.ACL = &ACLConfig{Enabled: true} })
	got := runAsOtherUser(t, a.HTTPAddress())
	if !strings.Contains(got, "submit: the request needs a token") || !strings.Contains(got, "bootstrap: this agent answers only") {
		t.Errorf("another user: got unexpected output %s", got)
	}
	c, err := api.New(api.Config{Address: a.HTTPAddress()})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.BootstrapACL(t.Context(), ""); err != nil {
		t.Errorf("owner: got %v, want no error", err)
	}
}

// TestOpenDev: with -open, every user of the machine can use the agent, and other agents can join it.
func TestOpenDev(t *testing.T) {
	needs.Root(t)
	a := startDev(t, Options{Open: true}, nil)
	if got := runAsOtherUser(t, a.HTTPAddress()); strings.Contains(got, "this agent answers only") {
		t.Errorf("another user: got unexpected output %s", got)
	}
	if err := ping(t, a); err != nil {
		t.Errorf("gossip without a key: got %v, want no error", err)
	}
	startAgent(t,
		Config{Name: "other", Ports: &Ports{}, Join: []string{a.gossip.Address()},
			Client: &ClientConfig{Enabled: true, Drivers: []string{}}})
}

// TestDevKeepsItsData: the keys are new at each start, and the data directory works with all of them, also with and
// without -open.
func TestDevKeepsItsData(t *testing.T) {
	dir := t.TempDir()
	node := ""
	for _, open := range []bool{true, false, false, true} {
		conf := DevConfig(dir, Ports{})
		conf.Client.Drivers = []string{}
		a, err := New(conf, Options{Version: "test", Dev: true, Open: open, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- a.Run(ctx) }()
		select {
		case <-a.Ready():
		case err := <-done:
			t.Fatalf("open=%v: got an early exit with %v, want the agent ready", open, err)
		}
		id := string(a.clients[0].ID())
		if node == "" {
			node = id
		}
		if id != node || a.server.Snapshot().Node(a.clients[0].ID()) == nil {
			t.Errorf("open=%v: got node %s, want %s", open, id, node)
		}
		stop()
		if err := <-done; err != nil {
			t.Errorf("open=%v: got %v from Run, want no error", open, err)
		}
	}
}
