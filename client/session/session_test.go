package session

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
	"github.com/sheaf-run/agent/internal/testkit/leaktest"
	"github.com/sheaf-run/agent/sheaf"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// server responds with the given handlers; a nil handler rejects.
type server struct {
	wire.UnimplementedServersServer
	register func(ctx context.Context, req *wire.RegisterRequest) (*wire.RegisterResponse, error)
	session  func(wire.Servers_SessionServer) error
}

func (s *server) Register(ctx context.Context, req *wire.RegisterRequest) (*wire.RegisterResponse, error) {
	return s.register(ctx, req)
}

func (s *server) Session(st wire.Servers_SessionServer) error { return s.session(st) }

func serve(t *testing.T, s *server) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	g := grpc.NewServer(wire.ServerOptions()...)
	wire.RegisterServersServer(g, s)
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = g.Serve(l)
	}()
	t.Cleanup(func() {
		g.Stop()
		<-done
	})
	return l.Addr().String()
}

// recorder is a handler that records its calls.
type recorder struct {
	mu       sync.Mutex
	events   []string
	received chan string
	out      *Outbox
}

func newRecorder() *recorder { return &recorder{received: make(chan string, 100)} }

func (r *recorder) record(e string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.events = append(r.events, e)
	r.received <- e
}

func (r *recorder) Registration() (*wire.RegisterRequest, error) {
	return &wire.RegisterRequest{NodeJson: []byte(`{"id":"n"}`)}, nil
}
func (r *recorder) Registered(*wire.RegisterResponse) error { return nil }
func (r *recorder) Hello(_ context.Context, _ uint64, out *Outbox) (*wire.Hello, error) {
	r.mu.Lock()
	r.out = out
	r.mu.Unlock()
	r.record("hello")
	return &wire.Hello{Node: "n"}, nil
}
func (r *recorder) Receive(_ context.Context, m *wire.FromServer) error {
	switch m.GetBody().(type) {
	case *wire.FromServer_Welcome:
		r.record("welcome")
	case *wire.FromServer_Lease:
		r.record("lease")
	case *wire.FromServer_Run:
		r.record("run")
	case *wire.FromServer_End:
		r.record("end")
		return errors.New("handler failed")
	}
	return nil
}
func (r *recorder) Closed(context.Context, *Outbox) { r.record("closed") }

func (r *recorder) await(t *testing.T, want string) {
	t.Helper()
	select {
	case got := <-r.received:
		if got != want {
			t.Fatalf("got %s, want %s", got, want)
		}
	case <-time.After(time.Minute):
		inconclusive.Fatalf(t, "timed out waiting for %s", want)
	}
}

func run(t *testing.T, r *recorder, addresses ...string) (s *Session, result <-chan error) {
	t.Helper()
	s = New(Config{Servers: func() []string {
		return addresses
	}, Dial: wire.Dialer{}.Server, BootID: "b", Handler: r, Logger: slog.New(slog.DiscardHandler)})
	s.callTimeout = time.Minute // so that only the test ends a stream
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		done <- s.Run(ctx)
	}()
	t.Cleanup(func() {
		cancel()
		<-ended
	})
	return s, done
}

func registerFrom(n uint64) func(context.Context, *wire.RegisterRequest) (*wire.RegisterResponse, error) {
	return func(context.Context, *wire.RegisterRequest) (*wire.RegisterResponse, error) {
		n++
		return &wire.RegisterResponse{Session: n, ClusterId: "c"}, nil
	}
}

// TestFollowsTheLeader: a follower's hint is followed immediately. The stream's messages arrive in order, and
// queued messages are sent after Hello.
func TestFollowsTheLeader(t *testing.T) {
	got := make(chan *wire.FromClient, 10)
	leader := serve(t, &server{register: registerFrom(6), session: func(st wire.Servers_SessionServer) error {
		for i := 0; ; i++ {
			m, err := st.Recv()
			if err != nil {
				return err
			}
			got <- m
			if i == 0 {
				_ = st.Send(&wire.FromServer{Body: &wire.FromServer_Welcome{Welcome: &wire.Welcome{}}})
				_ = st.Send(&wire.FromServer{Body: &wire.FromServer_Lease{Lease: &wire.Lease{}}})
			}
		}
	}})
	follower := serve(t, &server{register: func(ctx context.Context, _ *wire.RegisterRequest) (*wire.RegisterResponse, error) {
		_ = grpc.SetTrailer(ctx, metadata.Pairs("sheaf-leader", leader))
		return nil, status.Error(codes.FailedPrecondition, "another server leads")
	}})
	r := newRecorder()
	s, _ := run(t, r, follower)
	r.await(t, "hello")
	r.mu.Lock()
	r.out.Add(&wire.FromClient{Body: &wire.FromClient_Pulse{Pulse: &wire.Pulse{Sequence: 1}}})
	r.mu.Unlock()
	r.await(t, "welcome")
	r.await(t, "lease")
	_, number, err := s.Leader(t.Context())
	if err != nil || number != 7 {
		t.Errorf("got session %d, %v; want 7", number, err)
	}
	if address := s.LeaderAddress(); address != leader {
		t.Errorf("got the leader's address %q, want %q", address, leader)
	}
	if h := (<-got).GetHello(); h.GetSession() != 7 || h.GetBootId() != "b" {
		t.Errorf("got hello %v, want session 7 and boot b", h)
	}
	if p := (<-got).GetPulse(); p.GetSequence() != 1 {
		t.Errorf("got %v after hello, want heartbeat 1", p)
	}
}

// TestRegistersForEachStream: every stream has its own session, whatever ended the stream before: the server, the
// handler, or a first message that is not a welcome.
func TestRegistersForEachStream(t *testing.T) {
	streams := 0
	address := serve(t, &server{register: registerFrom(0), session: func(st wire.Servers_SessionServer) error {
		m, err := st.Recv()
		if err != nil {
			return err
		}
		streams++
		if got := m.GetHello().GetSession(); got != uint64(streams) {
			t.Errorf("stream %d: got session %d, want the same number", streams, got)
		}
		if streams == 3 {
			return st.Send(&wire.FromServer{Body: &wire.FromServer_Lease{Lease: &wire.Lease{}}})
		}
		_ = st.Send(&wire.FromServer{Body: &wire.FromServer_Welcome{Welcome: &wire.Welcome{}}})
		switch streams {
		case 1:
			return errors.New("the term is over")
		case 2:
			_ = st.Send(&wire.FromServer{Body: &wire.FromServer_End{End: &wire.RunEnd{}}})
		}
		<-st.Context().Done()
		return nil
	}})
	r := newRecorder()
	run(t, r, address)
	for _, want := range []string{"hello", "welcome", "closed", "hello", "welcome", "end", "closed", "hello", "closed", "hello",
		"welcome"} {
		r.await(t, want)
	}
}

func TestRejectedPermanently(t *testing.T) {
	address := serve(t, &server{register: func(ctx context.Context, _ *wire.RegisterRequest) (*wire.RegisterResponse, error) {
		if err := grpc.SetTrailer(ctx, metadata.Pairs("sheaf-hint-bin", "use an empty directory – or adopt it")); err != nil {
			t.Error(err)
		}
		return nil, status.Error(codes.PermissionDenied, "the node belongs to another cluster")
	}})
	_, done := run(t, newRecorder(), address)
	select {
	case err := <-done:
		if !errors.Is(err, errRejected) {
			t.Errorf("got %v, want a rejection", err)
		}
		var sheafErr *sheaf.Error
		if !errors.As(err, &sheafErr) || sheafErr.Hint != "use an empty directory – or adopt it" {
			t.Errorf("got %+v, want the server's hint", sheafErr)
		}
	case <-time.After(time.Minute):
		t.Fatal("Run keeps retrying, want it to return")
	}
}

// TestRunBelowFloor: the spec of a run from a log below the floor ends the stream, before the handler gets it.
func TestRunBelowFloor(t *testing.T) {
	for logLevel, want := range map[uint32]string{level.First: "closed", level.Floor - 1: "closed", level.Floor: "run"} {
		t.Run(fmt.Sprint("level ", logLevel), func(t *testing.T) {
			address := serve(t, &server{register: registerFrom(0), session: func(st wire.Servers_SessionServer) error {
				_ = st.Send(&wire.FromServer{Body: &wire.FromServer_Welcome{Welcome: &wire.Welcome{}}})
				_ = st.Send(&wire.FromServer{Body: &wire.FromServer_Run{Run: &wire.RunSpec{Run: "r", Level: logLevel}}})
				<-st.Context().Done()
				return nil
			}})
			r := newRecorder()
			run(t, r, address)
			for _, event := range []string{"hello", "welcome", want} {
				r.await(t, event)
			}
		})
	}
}
