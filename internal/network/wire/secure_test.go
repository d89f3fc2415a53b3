package wire_test

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/internal/network/pki/pkitest"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
)

// startSecure runs a TLS mux on loopback until the test ends. It sends the errors of rejected connections to the
// channel.
func startSecure(t *testing.T, keys *pki.Keys) (*wire.Mux, <-chan error) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	rejections := make(chan error, 1024)
	mux := wire.NewTLSMux(l, keys, func(_ net.Addr, err error) {
		select {
		case rejections <- err:
		default:
		}
	})
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- mux.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Run: %v", err)
		}
	})
	return mux, rejections
}

// serveAll serves every service without implementing it: accepted callers get Unimplemented.
func serveAll(t *testing.T, l net.Listener) *grpc.Server {
	t.Helper()
	g := grpc.NewServer(wire.ServerOptions()...)
	wire.RegisterServersServer(g, wire.UnimplementedServersServer{})
	wire.RegisterNodesServer(g, wire.UnimplementedNodesServer{})
	wire.RegisterAgentsServer(g, wire.UnimplementedAgentsServer{})
	wire.RegisterPeersServer(g, wire.UnimplementedPeersServer{})
	wire.RegisterRegionsServer(g, wire.UnimplementedRegionsServer{})
	wire.RegisterRelaysServer(g, wire.UnimplementedRelaysServer{})
	served := make(chan error, 1)
	go func() { served <- g.Serve(l) }()
	t.Cleanup(func() { g.Stop(); <-served })
	return g
}

// call makes a call with an empty message and returns the error.
func call(t *testing.T, conn *grpc.ClientConn, method string) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	st, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, method)
	if err != nil {
		return err
	}
	if err := st.SendMsg(&emptypb.Empty{}); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if err := st.CloseSend(); err != nil {
		return err
	}
	return st.RecvMsg(&emptypb.Empty{})
}

// dialerWith presents certificates that a Dialer would not use, and accepts any server.
func dialerWith(certs ...tls.Certificate) func(string) (*grpc.ClientConn, error) {
	return func(address string) (*grpc.ClientConn, error) {
		conf := &tls.Config{MinVersion: tls.VersionTLS13, InsecureSkipVerify: true, Certificates: certs}
		return grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(credentials.NewTLS(conf)))
	}
}

// isRegionService reports whether a service is only for other regions. Nobody may call it on the port of the cluster.
func isRegionService(s protoreflect.ServiceDescriptor) bool { return s.Name() == "Regions" }

// TestEveryMethodRejectsUnauthorizedRoles takes the methods from the services' descriptions.
func TestEveryMethodRejectsUnauthorizedRoles(t *testing.T) {
	a, foreign := pkitest.New(t), pkitest.New(t)
	mux, _ := startSecure(t, a.Keys(pki.Server, "eu", "s1"))
	g := serveAll(t, mux.GRPC())

	// The methods for clients. They check themselves that a client acts for its own node.
	clients := map[string]bool{}
	for _, m := range []string{
		"Servers/Register", "Servers/Session", "Servers/PutManifest", "Servers/ReadManifest", "Servers/ReadOutputs", "Servers/SealResult",
		"Servers/ReadSecrets", "Servers/FindHolder", "Servers/FindCheckpoint", "Servers/DrainSelf", "Servers/LeaderTerm",
		"Nodes/Push", "Nodes/ReadRecords", "Nodes/ReadFile", "Nodes/ReadResult", "Relays/ReadRecords", "Relays/ReadFile",
		"Servers/ReportMerge", "Nodes/Publish", "Nodes/Swarm", "Nodes/ReadShared", "Nodes/Probe", "Servers/ReadFromHome",
		"Nodes/ReadFromHome", "Nodes/Pull",
	} {
		clients["/sheaf.wire.v1."+m] = true
	}
	now := time.Now()
	client := pki.Identity{Role: pki.Client, Region: "eu", Name: "c1"}
	server := pki.Identity{Role: pki.Server, Region: "eu", Name: "s2"}
	never, always := func(string) bool { return false }, func(string) bool { return true }
	for _, c := range []struct {
		name      string
		dial      func(string) (*grpc.ClientConn, error)
		may       func(method string) bool
		rejection codes.Code
	}{
		{"a server", wire.Dialer{Keys: a.Keys(pki.Server, "eu", "s2")}.Server, always, codes.OK},
		{"a client", wire.Dialer{Keys: a.Keys(pki.Client, "eu", "c1")}.Server, func(m string) bool {
			return clients[m]
		}, codes.PermissionDenied},
		{"a person", dialerWith(a.Certificate(pki.Identity{Role: pki.CLI, Region: "eu", Name: "jane"}, now)), never,
			codes.PermissionDenied},
		{"nobody", dialerWith(), never, codes.Unavailable},
		{"plain text", wire.Dialer{}.Server, never, codes.Unavailable},
		{"a server of another region", dialerWith(a.Certificate(pki.Identity{Role: pki.Server, Region: "us", Name: "s2"}, now)), never,
			codes.Unavailable},
		{"a server of another cluster", dialerWith(foreign.Certificate(server, now)), never, codes.Unavailable},
		{"a server that has expired", dialerWith(a.Certificate(server, now.AddDate(-2, 0, 0))), never, codes.Unavailable},
		{"a client that has expired", dialerWith(a.Certificate(client, now.AddDate(-2, 0, 0))), never, codes.Unavailable},
	} {
		conn, err := c.dial(mux.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		seen := 0
		services := wire.File_wire_proto.Services()
		for i := range services.Len() {
			s := services.Get(i)
			if _, ok := g.GetServiceInfo()[string(s.FullName())]; !ok {
				t.Fatalf("service %s is not served here: add it to serveAll", s.FullName())
			}
			for j := range s.Methods().Len() {
				seen++
				method := "/" + string(s.FullName()) + "/" + string(s.Methods().Get(j).Name())
				want := codes.Unimplemented
				switch {
				case c.rejection == codes.OK && isRegionService(s):
					want = codes.PermissionDenied
				case !c.may(method):
					want = c.rejection
				}
				if err := call(t, conn, method); status.Code(err) != want {
					t.Errorf("%s calls %s: %v; want %v", c.name, method, err, want)
				}
			}
		}
		conn.Close()
		if seen < 14 {
			t.Fatalf("got %d methods, want at least 14", seen)
		}
	}
}

// Without certificates callers have no role, but a method still needs its row.
func TestPlainTextLetsEverybodyCall(t *testing.T) {
	mux := startMux(t)
	serveAll(t, mux.GRPC())
	conn, err := wire.Dialer{}.Server(mux.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	services := wire.File_wire_proto.Services()
	for i := range services.Len() {
		for j := range services.Get(i).Methods().Len() {
			method := "/" + string(services.Get(i).FullName()) + "/" + string(services.Get(i).Methods().Get(j).Name())
			want := codes.Unimplemented
			if isRegionService(services.Get(i)) {
				want = codes.PermissionDenied
			}
			if err := call(t, conn, method); status.Code(err) != want {
				t.Errorf("%s: got %v, want %v", method, err, want)
			}
		}
	}
}

// TestMethodWithoutRow: nobody may call a method that is not in the table.
func TestMethodWithoutRow(t *testing.T) {
	mux := startMux(t)
	g := grpc.NewServer(wire.ServerOptions()...)
	handled := false
	g.RegisterService(&grpc.ServiceDesc{ServiceName: "new.Service", HandlerType: (*any)(nil), Streams: []grpc.StreamDesc{{
		StreamName: "Do", ServerStreams: true, Handler: func(any, grpc.ServerStream) error { handled = true; return nil },
	}}}, struct{}{})
	served := make(chan error, 1)
	go func() { served <- g.Serve(mux.GRPC()) }()
	t.Cleanup(func() { g.Stop(); <-served })
	conn, err := wire.Dialer{}.Server(mux.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if err := call(t, conn, "/new.Service/Do"); status.Code(err) != codes.PermissionDenied || handled {
		t.Errorf("method without a row: got %v and handled %v, want permission denied", err, handled)
	}
}

func TestPeerIdentity(t *testing.T) {
	a := pkitest.New(t)
	mux, _ := startSecure(t, a.Keys(pki.Server, "eu", "s1"))
	var caller pki.Identity
	var known bool
	g := grpc.NewServer(append(wire.ServerOptions(),
		grpc.ChainUnaryInterceptor(func(ctx context.Context, _ any, _ *grpc.UnaryServerInfo, _ grpc.UnaryHandler) (any, error) {
			caller, known = wire.PeerIdentity(ctx)
			return &wire.RegisterResponse{}, nil
		}))...)
	wire.RegisterServersServer(g, wire.UnimplementedServersServer{})
	served := make(chan error, 1)
	go func() { served <- g.Serve(mux.GRPC()) }()
	t.Cleanup(func() { g.Stop(); <-served })
	conn, err := wire.Dialer{Keys: a.Keys(pki.Client, "eu", "c1")}.Server(mux.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := wire.NewServersClient(conn).Register(t.Context(), &wire.RegisterRequest{}); err != nil {
		t.Fatal(err)
	}
	if want := (pki.Identity{Role: pki.Client, Region: "eu", Name: "c1"}); !known || caller != want {
		t.Errorf("the caller is %v, %v; want %v", caller, known, want)
	}
	if _, known := wire.PeerIdentity(t.Context()); known {
		t.Error("got an identity outside a call, want none")
	}
}

// A dialer sends nothing to a peer with another identity than expected.
func TestDialersVerifyPeer(t *testing.T) {
	a, foreign := pkitest.New(t), pkitest.New(t)
	dialer := wire.Dialer{Keys: a.Keys(pki.Client, "eu", "c1")}
	for _, c := range []struct {
		name string
		keys *pki.Keys
		dial func(string) (*grpc.ClientConn, error)
		good bool
	}{
		{"server", a.Keys(pki.Server, "eu", "s1"), dialer.Server, true},
		{"client for server", a.Keys(pki.Client, "eu", "c2"), dialer.Server, false},
		{"server of another region", a.Keys(pki.Server, "us", "s1"), dialer.Server, false},
		{"server of another cluster", foreign.Keys(pki.Server, "eu", "s1"), dialer.Server, false},
		{"node by name", a.Keys(pki.Client, "eu", "c2"), func(s string) (*grpc.ClientConn, error) { return dialer.Node(s, "c2") }, true},
		{"any node", a.Keys(pki.Server, "eu", "c2"), func(s string) (*grpc.ClientConn, error) { return dialer.Node(s, "") }, true},
		{"node of another name", a.Keys(pki.Client, "eu", "c3"), func(s string) (*grpc.ClientConn, error) {
			return dialer.Node(s, "c2")
		}, false},
	} {
		mux, _ := startSecure(t, c.keys)
		serveAll(t, mux.GRPC())
		conn, err := c.dial(mux.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		want := codes.Unavailable
		if c.good {
			want = codes.Unimplemented
		}
		if err := call(t, conn, wire.Servers_Register_FullMethodName); status.Code(err) != want {
			t.Errorf("%s: %v; want %v", c.name, err, want)
		}
		conn.Close()
	}
}

// HTTPS requests to the leader contain tokens, so only a server may receive them.
func TestServerTLSRequiresServer(t *testing.T) {
	a := pkitest.New(t)
	dialer := wire.Dialer{Keys: a.Keys(pki.Client, "eu", "c1")}
	if (wire.Dialer{}).ServerTLS() != nil {
		t.Error("dialer without keys: got a TLS config, want nil")
	}
	for _, c := range []struct {
		keys *pki.Keys
		good bool
	}{
		{a.Keys(pki.Server, "eu", "s1"), true}, {a.Keys(pki.Client, "eu", "c2"), false}, {a.Keys(pki.Server, "us", "s1"), false},
		{pkitest.New(t).Keys(pki.Server, "eu", "s1"), false},
	} {
		l, err := tls.Listen("tcp", "127.0.0.1:0", wire.AcceptHTTPS(c.keys, false))
		if err != nil {
			t.Fatal(err)
		}
		done := make(chan struct{})
		go func() {
			defer close(done)
			if conn, err := l.Accept(); err == nil {
				_ = conn.(*tls.Conn).Handshake()
				conn.Close()
			}
		}()
		conn, err := tls.Dial("tcp", l.Addr().String(), dialer.ServerTLS())
		if (err == nil) != c.good {
			t.Errorf("HTTPS to %s: got %v, want accepted %t", c.keys.Identity(), err, c.good)
		}
		if err == nil {
			conn.Close()
		}
		<-done
		l.Close()
	}
}

func TestOnlyServersSpeakRaft(t *testing.T) {
	a := pkitest.New(t)
	mux, rejections := startSecure(t, a.Keys(pki.Server, "eu", "s1"))
	address := mux.Addr().String()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	// In TLS 1.3 the dialer's handshake ends before the server has checked the certificate.
	if conn, err := (wire.Dialer{Keys: a.Keys(pki.Client, "eu", "c1")}).Raft(ctx, address); err == nil {
		if _, err := conn.Read(make([]byte, 1)); err == nil {
			t.Error("client on raft: got a response, want an error")
		}
		conn.Close()
	}
	select {
	case err := <-rejections:
		if !strings.Contains(err.Error(), "only servers may use raft") {
			t.Errorf("got rejection %v, want one about the role", err)
		}
	case <-ctx.Done():
		inconclusive.Fatalf(t, "timed out waiting for the client's rejection")
	}
	if _, err := (wire.Dialer{Keys: a.Keys(pki.Server, "us", "s9")}).Raft(ctx, address); err == nil {
		t.Error("raft of another region: got a connection, want an error")
	}

	conn, err := wire.Dialer{Keys: a.Keys(pki.Server, "eu", "s2")}.Raft(ctx, address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := conn.Write([]byte("xy")); err != nil {
		t.Fatal(err)
	}
	accepted, err := mux.Raft().Accept() // the first accepted connection
	if err != nil {
		t.Fatal(err)
	}
	defer accepted.Close()
	got := make([]byte, 2)
	if _, err := io.ReadFull(accepted, got); err != nil || string(got) != "xy" {
		t.Errorf("raft: got %q, %v, want xy", got, err)
	}
}

// Connections without TLS are closed, and so are handshakes whose bytes arrive one by one.
func TestSecureMuxRejectsForeignCertificates(t *testing.T) {
	a := pkitest.New(t)
	mux, _ := startSecure(t, a.Keys(pki.Server, "eu", "s1"))
	for name, text := range map[string]string{
		"HTTP/1":           "GET / HTTP/1.1\r\nHost: x\r\n\r\n",
		"HTTP/2 in plain":  "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
		"raft in plain":    "R\x01raft",
		"garbage":          strings.Repeat("\xff\x00", 512),
		"TLS 1.0's record": "\x16\x03\x01\x00\x05\x01\x00\x00\x01\x00",
	} {
		c := dial(t, mux)
		if _, err := c.Write([]byte(text)); err != nil {
			t.Fatal(err)
		}
		// There may be an alert before the end.
		if _, err := io.Copy(io.Discard, c); err != nil && !isReset(err) {
			t.Errorf("%s: got %v, want the connection closed", name, err)
		}
	}
	old := &tls.Config{InsecureSkipVerify: true, MaxVersion: tls.VersionTLS12,
		Certificates: []tls.Certificate{a.Certificate(pki.Identity{Role: pki.Server, Region: "eu", Name: "s2"}, time.Now())},
		NextProtos:   []string{"h2"}}
	if c, err := tls.Dial("tcp", mux.Addr().String(), old); err == nil {
		c.Close()
		t.Error("TLS 1.2: got a connection, want an error")
	}

	c := dial(t, mux)
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		_, _ = io.Copy(io.Discard, c)
	}()
	// The header of a record of 16 KiB, whose body arrives slowly.
	next := []byte{0x16, 3, 1, 0x3f, 0xff}
	drip := time.NewTicker(100 * time.Millisecond)
	defer drip.Stop()
	deadline := time.After(time.Minute)
	for {
		select {
		case <-closed:
			return
		case <-deadline:
			t.Fatal("slow handshake: still open, want a timeout")
		case <-drip.C:
			_, _ = c.Write(next) // fails once the connection is closed
			next = []byte{1}
		}
	}
}

func isReset(err error) bool {
	var op *net.OpError
	return errors.As(err, &op)
}

// Reloaded keys apply to the next connection, without a restart.
func TestReloadedKeysApply(t *testing.T) {
	a := pkitest.New(t)
	id := pki.Identity{Role: pki.Server, Region: "eu", Name: "s1"}
	keys, err := pki.LoadKeys(a.Files(id))
	if err != nil {
		t.Fatal(err)
	}
	mux, _ := startSecure(t, keys)
	serial := func() string {
		conf := &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"},
			Certificates: []tls.Certificate{a.Certificate(id, time.Now())}}
		c, err := tls.Dial("tcp", mux.Addr().String(), conf)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		return c.ConnectionState().PeerCertificates[0].SerialNumber.String()
	}
	before := serial()
	a.Files(id) // writes new ones
	if changed, err := keys.Reload(); !changed || err != nil {
		t.Fatalf("reload: got %v, %v, want a change", changed, err)
	}
	if serial() == before {
		t.Error("got the old certificate, want the reloaded one")
	}
}
