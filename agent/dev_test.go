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
	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// stranger is another user than the one who runs the tests.
const stranger = 65534

// askedByStranger is the environment variable that makes the test binary ask the agent at an address.
const askedByStranger = "SHEAF_TEST_ASK"

// askAsStranger tries to submit a job and to create the first token, and prints the answers.
func askAsStranger(address string) {
	c, err := api.New(api.Config{Address: address})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer c.Close()
	_, err = c.Submit(context.Background(), api.SubmitRequest{Job: sheaf.Job{Name: "x"}})
	fmt.Println("submit:", said(err))
	_, err = c.BootstrapACL(context.Background(), "")
	fmt.Println("bootstrap:", said(err))
}

// strangerAsks returns the output of askAsStranger in a process of another user.
func strangerAsks(t *testing.T, address string) string {
	t.Helper()
	cmd := exec.Command("/proc/self/exe") // others may lack access to the path of the test binary
	cmd.Env = []string{askedByStranger + "=" + address}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: stranger, Gid: stranger}}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("ask as another user: %v: %s", err, out)
	}
	return string(out)
}

// beginDev runs a dev agent with two clients until the test ends.
func beginDev(t *testing.T, opts Options, change func(*Config)) *Agent {
	t.Helper()
	conf := DevConfig("", Ports{})
	conf.Client.Drivers = []string{}
	if change != nil {
		change(&conf)
	}
	opts.Dev, opts.Clients = true, 2
	return beginWith(t, conf, opts)
}

// ping reports whether an agent's gossip answers a packet without a key.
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
	at, err := net.ResolveUDPAddr("udp", a.pool.Address())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := list.Ping(a.conf.Name, at); err != nil {
		return err
	}
	_, err = list.Join([]string{a.pool.Address()})
	return err
}

// TestDevIsPrivate: a dev agent runs any program for its callers, so other users of the machine get nothing from any of
// its ports. Its own user needs no token.
func TestDevIsPrivate(t *testing.T) {
	a := beginDev(t, Options{}, nil)
	if err := ask(t, api.Config{Address: a.HTTPAddress(), Token: "set by habit"}); err != nil {
		t.Errorf("its own user: %v", err)
	}
	if got := strangerAsks(t, a.HTTPAddress()); strings.Count(got, "this agent answers only") != 2 || !strings.Contains(got, "-open") {
		t.Errorf("another user: %s", got)
	}
	for _, address := range []string{a.rpcListener.Addr().String(), a.extra[0].listener.Addr().String()} {
		conn, err := wire.Dialer{}.Server(address)
		if err != nil {
			t.Fatal(err)
		}
		for method, message := range worst(string(a.clients[0].ID())) {
			if err := invoke(t, conn, method, message); status.Code(err) != codes.Unavailable {
				t.Errorf("%s without a key: %v", method, err)
			}
		}
		conn.Close()
		if err := speakRaft(t, address); !errors.Is(err, io.EOF) && !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("raft without a key: %v", err)
		}
	}
	if err := ping(t, a); err == nil {
		t.Error("gossip answers without a key")
	}
}

// speakRaft sends a heartbeat of raft's, and returns the error of reading the answer.
func speakRaft(t *testing.T, address string) error {
	t.Helper()
	conn, err := wire.Dialer{}.Raft(t.Context(), address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := conn.Write(make([]byte, 64)); err != nil {
		return err
	}
	if err := conn.SetReadDeadline(time.Now().Add(patience)); err != nil {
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
	a := beginDev(t, Options{}, func(c *Config) { c.ACL = &ACLConfig{Enabled: true} })
	got := strangerAsks(t, a.HTTPAddress())
	if !strings.Contains(got, "submit: the request needs a token") || !strings.Contains(got, "bootstrap: this agent answers only") {
		t.Errorf("another user: %s", got)
	}
	c, err := api.New(api.Config{Address: a.HTTPAddress()})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.BootstrapACL(t.Context(), ""); err != nil {
		t.Errorf("its own user: %v", err)
	}
}

// TestOpenDev: with -open, every user of the machine can use the agent, and other agents can join it.
func TestOpenDev(t *testing.T) {
	a := beginDev(t, Options{Open: true}, nil)
	if got := strangerAsks(t, a.HTTPAddress()); strings.Contains(got, "this agent answers only") {
		t.Errorf("another user: %s", got)
	}
	if err := ping(t, a); err != nil {
		t.Errorf("gossip without a key: %v", err)
	}
	begin(t,
		Config{Name: "other", Ports: &Ports{}, Join: []string{a.pool.Address()}, Client: &ClientConfig{Enabled: true, Drivers: []string{}}})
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
			t.Fatalf("with open %v it ended: %v", open, err)
		}
		id := string(a.clients[0].ID())
		if node == "" {
			node = id
		}
		if id != node || a.server.Snapshot().Node(a.clients[0].ID()) == nil {
			t.Errorf("with open %v the node is %s, and was %s", open, id, node)
		}
		stop()
		if err := <-done; err != nil {
			t.Errorf("with open %v it ended with %v", open, err)
		}
	}
}
