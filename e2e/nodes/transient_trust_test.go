package nodes

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/datatoken"
	"github.com/sheaf-run/agent/internal/network/tunnel"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// fakeTransient speaks the protocol of a transient client without being one.
type fakeTransient struct {
	t       *testing.T
	dialer  *tunnel.Dialer
	node    sheaf.Node
	conn    *grpc.ClientConn
	servers wire.ServersClient
}

func dialFakeTransient(t *testing.T, encoded string, change func(*tunnel.Token)) (*fakeTransient, error) {
	t.Helper()
	token, err := tunnel.ParseToken(encoded)
	if err != nil {
		t.Fatal(err)
	}
	change(&token)
	f := &fakeTransient{t: t}
	if f.dialer, err = tunnel.NewDialer(token, nil); err != nil {
		t.Fatal(err)
	}
	conn, reply, err := f.dialer.Dial(t.Context(), tunnel.Join)
	if err != nil {
		return nil, err
	}
	conn.Close()
	f.node = sheaf.Node{ID: reply.Node, Name: reply.Name, Region: token.Region, Transient: &sheaf.NodeTransient{},
		Attributes: map[string]string{level.Attribute: strconv.Itoa(level.Newest)}}
	if f.conn, err = wire.DialThrough("leader", func(ctx context.Context) (net.Conn, error) {
		conn, _, err := f.dialer.Dial(ctx, tunnel.Call)
		return conn, err
	}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.conn.Close() })
	f.servers = wire.NewServersClient(f.conn)
	return f, nil
}

func (f *fakeTransient) register(change func(*sheaf.Node)) (uint64, error) {
	n := f.node
	change(&n)
	b, _ := json.Marshal(n)
	resp, err := f.servers.Register(f.t.Context(), &wire.RegisterRequest{NodeJson: b, BootId: "boot"})
	return resp.GetSession(), err
}

// session sends a hello and further messages, and returns the error that ends the session, or nil once the leader has handled them.
func (f *fakeTransient) session(hello *wire.Hello, messages ...*wire.FromClient) (err error) {
	if hello.Session, err = f.register(func(*sheaf.Node) {}); err != nil {
		f.t.Fatal(err)
	}
	hello.Node, hello.BootId = cmp.Or(hello.Node, string(f.node.ID)), "boot"
	ctx, cancel := context.WithCancel(f.t.Context())
	defer cancel()
	stream, err := f.servers.Session(ctx)
	if err != nil {
		return err
	}
	for _, m := range slices.Concat([]*wire.FromClient{{Body: &wire.FromClient_Hello{Hello: hello}}}, messages,
		[]*wire.FromClient{{Body: &wire.FromClient_Pulse{Pulse: &wire.Pulse{Sequence: 7}}}}) {
		_ = stream.Send(m) // Recv has the error
	}
	for {
		if m, err := stream.Recv(); err != nil || m.GetLease().GetSequence() == 7 {
			return err
		}
	}
}

func firstError[T any](stream grpc.ServerStreamingClient[T], err error) error {
	if err == nil {
		_, err = stream.Recv()
	}
	return err
}

// TestTransientClientsAreNotTrusted: a token for one namespace gives nothing else, with and without TLS.
func TestTransientClientsAreNotTrusted(t *testing.T) {
	t.Parallel()
	for _, flags := range [][]string{nil, {"-open"}} {
		t.Run(fmt.Sprint(flags), func(t *testing.T) {
			t.Parallel()
			checkTrust(t, harness.StartDev(t, flags...))
		})
	}
}

func checkTrust(t *testing.T, dev *harness.Agent) {
	ctx := t.Context()
	dev.MustRun("namespace", "apply", "team")
	hcl, open := gatedJob(t, "gated")
	for _, namespace := range []string{"default", "team"} {
		dev.MustRun("job", "run", "-namespace", namespace, "-id", namespace+"-done",
			jobspec(t, outputJob("done", "", "echo x > $SHEAF_OUTPUT_OUT/f")))
		dev.MustRun("job", "run", "-namespace", namespace, "-id", namespace+"-live", "-detach", jobspec(t, hcl))
	}
	token := dev.JoinToken("spot", "-namespace", "team")
	f, err := dialFakeTransient(t, token, func(*tunnel.Token) {})
	if err != nil {
		t.Fatal(err)
	}
	nodes, err := harness.ReadNodes(dev.API)
	if err != nil {
		t.Fatal(err)
	}
	lasting := nodes[0]
	if _, err := f.register(func(n *sheaf.Node) {
		n.Address, n.Transient = dev.RPCAddress(), &sheaf.NodeTransient{Pool: "other", Namespaces: []string{"default"}}
	}); err != nil {
		t.Fatal(err)
	}
	var n sheaf.Node
	if dev.RunJSON(&n, "node", "status", "-json", f.node.Name); n.Address != "" || n.Transient.Pool != "spot" ||
		!slices.Equal(n.Transient.Namespaces, []string{"team"}) {
		t.Errorf("got address %q and %+v, want no address, and the token's pool and namespaces", n.Address, n.Transient)
	}

	register := func(change func(*sheaf.Node)) error { _, err := f.register(change); return err }
	relayed := metadata.AppendToOutgoingContext(ctx, wire.RelayToHeader, string(lasting.ID))
	readFile := func(ctx context.Context, run string) error {
		return firstError(wire.NewNodesClient(f.conn).ReadFile(ctx,
			&wire.ReadFileRequest{Run: run, Attempt: 1, Output: "out", Path: []byte("f")}))
	}
	forged := datatoken.NewContext(relayed, datatoken.NewSigner().Sign(&wire.DataClaims{Run: "team-done", HolderName: f.node.Name}))
	executions := &wire.Executions{Run: "default-live", First: []uint32{0}, Count: []uint32{1}, Attempt: []uint32{1}}
	failPrepare := func(run string) *wire.FromClient {
		return &wire.FromClient{Body: &wire.FromClient_Prepared{Prepared: &wire.PrepareResult{Run: run, Error: "forged", Invalid: true}}}
	}
	results := func(node sheaf.NodeID, run string) *wire.FromClient {
		return &wire.FromClient{Body: &wire.FromClient_Results{Results: &wire.Results{Node: string(node), Run: run}}}
	}
	_, sealErr := f.servers.SealResult(ctx, &wire.SealResultRequest{Run: "team-live", Node: string(f.node.ID)})
	_, secretsErr := f.servers.ReadSecrets(ctx,
		&wire.ReadSecretsRequest{Run: "default-live", Node: string(lasting.ID), Session: lasting.Session})
	_, statsErr := wire.NewPeersClient(f.conn).Stats(ctx, &wire.StatsRequest{})
	for claim, err := range map[string]error{
		"the role of a lasting client": register(func(n *sheaf.Node) { n.Transient = nil }),
		"the role of a merger":         sealErr,
		"the role of a server":         statsErr,
		"logs, like a server":          firstError(wire.NewNodesClient(f.conn).ReadLog(relayed, &wire.ReadLogRequest{Run: "team-done"})),
		"another name":                 register(func(n *sheaf.Node) { n.Name = "free" }),
		"another ID":                   register(func(n *sheaf.Node) { n.ID = "free" }),
		"another node":                 register(func(n *sheaf.Node) { n.ID, n.Name = lasting.ID, lasting.Name }),
		"another node's session":       f.session(&wire.Hello{Node: string(lasting.ID)}),
		"another node's secrets":       secretsErr,
		"another node's result":        f.session(&wire.Hello{}, results(lasting.ID, "team-live")),
		"another run's shards":         firstError(f.servers.ReadManifest(ctx, &wire.ReadManifestRequest{Run: "team-live", Count: 1})),
		"another run's outputs": firstError(f.servers.ReadOutputs(ctx,
			&wire.ReadOutputsRequest{Run: "team-done", Node: string(f.node.ID), Result: true})),
		"another run's file":                  readFile(relayed, "team-done"),
		"another namespace's job":             f.session(&wire.Hello{Executing: []*wire.Executions{executions}}),
		"another namespace's result":          f.session(&wire.Hello{}, results(f.node.ID, "default-live")),
		"another namespace's failure to load": f.session(&wire.Hello{}, failPrepare("default-live")),
	} {
		if status.Code(err) != codes.PermissionDenied {
			t.Errorf("claiming %s: got %v, want PermissionDenied", claim, err)
		}
	}
	if err := readFile(forged, "team-done"); err == nil || !strings.Contains(err.Error(), "not signed by a leader") {
		t.Errorf("reading a file with a forged data token: got %v, want a rejection by its holder", err)
	}
	if err := readFile(forged, "default-done"); err == nil || !strings.Contains(err.Error(), "namespaces of join token") {
		t.Errorf("reading another namespace's file: got %v, want a rejection by the relay", err)
	}
	if err := f.session(&wire.Hello{}, failPrepare("team-live")); err != nil {
		t.Errorf("got %v, want a report on preparation to be ignored: it may be late", err)
	}
	open()
	dev.MustRun("job", "wait", "-namespace", "team", "team-live")
	dev.MustRun("job", "wait", "default-live")

	checkDenied := func(err error, want string) {
		t.Helper()
		if sheaf.ClassOf(err) != sheaf.Denied || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want a rejection with %q", err, want)
		}
	}
	_, err = dialFakeTransient(t, token, func(t *tunnel.Token) { t.Secret += "x" })
	checkDenied(err, "unknown")
	var early *fakeTransient
	var short string
	for ttl := 200; early == nil; ttl *= 2 { // until the machine is fast enough
		short = dev.JoinToken("spot", "-ttl", fmt.Sprint(ttl, "ms"))
		if early, err = dialFakeTransient(t, short, func(*tunnel.Token) {}); err == nil {
			_, err = early.register(func(*sheaf.Node) {})
		}
		if err != nil && !strings.Contains(err.Error(), "expired") {
			t.Fatal(err)
		} else if err != nil {
			early = nil
		}
	}
	harness.WaitFor(t, "the token expires", func() bool { _, err = dialFakeTransient(t, short, func(*tunnel.Token) {}); return err != nil })
	checkDenied(err, "expired")
	conn, _, err := early.dialer.Dial(ctx, tunnel.Serve)
	if err != nil {
		t.Fatalf("got %v, want a client that has joined to outlast its token's expiry", err)
	}
	conn.Close()
	dev.MustRun("pool", "revoke", short)
	_, _, err = early.dialer.Dial(ctx, tunnel.Call)
	checkDenied(err, "revoked")
	if _, err := early.register(func(*sheaf.Node) {}); err == nil {
		t.Error("got a session on an old connection, want a rejection of the revoked token")
	}
}
