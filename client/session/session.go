// Package session keeps the client's one stream to the leader of its region. It registers the node again for
// each stream, follows the servers' hints to the leader, and reconnects, with exponential backoff, until Run returns.
// The [Handler] interprets the messages. The session guarantees their order: after a call of Hello, Welcome
// comes first, and nothing of an earlier stream comes after Closed.
package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// baseBackoff and maxBackoff bound the delay between attempts: short enough to find a server that starts together with the
	// client, long enough that a thousand clients don't overrun a returning leader.
	baseBackoff = 30 * time.Millisecond
	maxBackoff  = 5 * time.Second
	// attemptsPerDelay is how often each delay is used, so that a new leader is found soon after its election.
	attemptsPerDelay = 2
	// quietRetries take about as long as an election. Later failures are worth a warning.
	quietRetries = 12
	// electionJitter is the longest additional delay after the loss of one of several servers. The others have no leader yet, and all
	// clients connecting at the same time would delay the election. Queued executions continue meanwhile.
	electionJitter = 600 * time.Millisecond
	// callTimeout bounds a registration, and the wait for Welcome.
	callTimeout = 10 * time.Second
	// maxRedirects bounds how many hints in a row are followed without a delay.
	maxRedirects = 3
	// minStableStream is how long a stream must last to reset the backoff.
	minStableStream = 5 * time.Second
	// leaderTrailer is the trailer with the leader's address in a follower's response.
	leaderTrailer = "sheaf-leader"
	// hintTrailer is the trailer with the hint of a server's error.
	hintTrailer = "sheaf-hint-bin"
)

// Handler is the owner of a session. One goroutine calls its methods, and an error ends the stream.
type Handler interface {
	// Registration describes the node as it is now, and the cluster that its data directory records.
	Registration() (*wire.RegisterRequest, error)
	// Registered handles the response to a registration.
	Registered(*wire.RegisterResponse) error
	// Hello lists the client's executions. Messages added to out from then on are sent after it.
	Hello(ctx context.Context, session uint64, out *Outbox) (*wire.Hello, error)
	// Receive handles the leader's next message.
	Receive(ctx context.Context, m *wire.FromServer) error
	// Closed reports the end of the stream that began with the last Hello.
	Closed(ctx context.Context, out *Outbox)
}

// Config configures a Session.
type Config struct {
	Servers func() []string // addresses, the likeliest leader first
	Dial    func(address string) (*grpc.ClientConn, error)
	BootID  string
	Handler Handler
	Logger  *slog.Logger
}

// Session is the client's connection to its region.
type Session struct {
	cfg         Config
	callTimeout time.Duration // a test sets it
	silent      silentServer  // used only by Run
	outdated    int           // sessions that have ended with an outdatedError; used only by Run

	mu      sync.Mutex
	leader  wire.ServersClient // nil without a stream
	number  uint64
	changed chan struct{}           // closed and replaced when the two above change
	cancel  context.CancelCauseFunc // cancels the current attempt or stream; nil between them

	leaderAddress atomic.Value // a string
}

// silentServer is a former leader that is avoided for a while.
type silentServer struct {
	address string
	until   time.Time
}

// New returns a session without connecting.
func New(cfg Config) *Session {
	return &Session{cfg: cfg, callTimeout: callTimeout, changed: make(chan struct{})}
}

// Leader waits for a stream and returns the leader's service and the session's number, for calls outside the
// stream.
func (s *Session) Leader(ctx context.Context) (wire.ServersClient, uint64, error) {
	for {
		s.mu.Lock()
		leader, number, changed := s.leader, s.number, s.changed
		s.mu.Unlock()
		if leader != nil {
			return leader, number, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, 0, ctx.Err()
		}
	}
}

// LeaderAddress returns the address of the server that has last welcomed the node, or "". Its state has all that the node was assigned.
func (s *Session) LeaderAddress() string {
	address, _ := s.leaderAddress.Load().(string)
	return address
}

func (s *Session) set(leader wire.ServersClient, number uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.leader, s.number = leader, number
	close(s.changed)
	s.changed = make(chan struct{})
}

// errRenewed is why a stream ends after Renew.
var errRenewed = errors.New("the node's description changed")

// Renew registers the node again with its current description. Its executions continue.
func (s *Session) Renew() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cancel != nil {
		s.cancel(errRenewed)
	}
}

// errRejected marks a rejection, by the handler or a server, that another attempt will not change.
var errRejected = errors.New("refused")

// Run connects and serves streams until ctx is done. It returns early only if the cluster rejects the node permanently. A node
// that was welcomed once has running work and keeps trying: the rejection may come from a server of another cluster, and may be
// corrected there.
func (s *Session) Run(ctx context.Context) error {
	var (
		retry     int    // attempts since the last stable stream
		hint      string // the leader's address, according to the last server
		redirects int    // hints that were followed in a row
		next      int    // the known server to try without a hint
		joined    bool   // a leader has welcomed the node before
	)
	for {
		address := hint
		if address == "" {
			if known := s.responsiveServers(); len(known) > 0 {
				address = known[next%len(known)]
				next++
			}
		}
		var err error
		var jitter time.Duration
		hint = ""
		if address != "" {
			var welcomed bool
			started := time.Now()
			welcomed, hint, err = s.serve(ctx, address)
			if ctx.Err() != nil {
				return nil
			}
			joined = joined || welcomed
			if replaced, ok := errors.AsType[*replacedError](err); ok {
				hint, s.silent = replaced.witness, silentServer{address, time.Now().Add(s.callTimeout)}
			}
			if outdated, ok := errors.AsType[*outdatedError](err); ok {
				s.cfg.Logger.Error("cannot work for these servers; retrying", "server", address, "error", err)
				s.awaitUpgrade(ctx, outdated.term)
				continue
			}
			if errors.Is(err, errRenewed) {
				s.cfg.Logger.Info("registering again", "reason", err)
				hint = address
				continue
			}
			if errors.Is(err, errRejected) && !joined {
				return fmt.Errorf("join the cluster at %s: %w", address, err)
			}
			if welcomed {
				if time.Since(started) >= minStableStream {
					retry = 0
				}
				redirects = 0
				next, jitter = s.afterLoss(address)
				s.cfg.Logger.Info("session ended", "server", address, "error", err)
			} else {
				s.logFailure(ctx, address, retry, err)
			}
		}
		if hint != "" && hint != address && redirects < maxRedirects {
			redirects++
			continue
		}
		redirects = 0
		if wait.Sleep(ctx, jitter+wait.Jitter(wait.Backoff(baseBackoff, maxBackoff, retry/attemptsPerDelay))) != nil {
			return nil //nolint:nilerr // the end of ctx is a normal shutdown
		}
		retry++
	}
}

// responsiveServers returns the known servers without a leader that has just fallen silent, unless there is no other. An attempt there
// would use up the lease.
func (s *Session) responsiveServers() []string {
	known := s.cfg.Servers()
	if len(known) < 2 || time.Now().After(s.silent.until) {
		return known
	}
	return slices.DeleteFunc(slices.Clone(known), func(address string) bool { return address == s.silent.address })
}

// logFailure logs why no session was opened. The first failures are only for debugging.
func (s *Session) logFailure(ctx context.Context, address string, retry int, err error) {
	if status.Code(err) == codes.AlreadyExists || errors.Is(err, errRejected) {
		s.cfg.Logger.Error("the servers rejected this node; retrying", "server", address, "error", err)
		return
	}
	level := slog.LevelDebug
	if retry >= quietRetries {
		level = slog.LevelWarn
	}
	s.cfg.Logger.Log(ctx, level, "cannot open a session", "server", address, "error", err)
}

// afterLoss returns which of the known servers to try first after a stream has ended, and how much longer to wait for that.
func (s *Session) afterLoss(address string) (next int, jitter time.Duration) {
	known := s.cfg.Servers()
	if len(known) < 2 {
		return 0, 0
	}
	if known[0] == address {
		next = 1
	}
	return next, rand.N(electionJitter)
}

// serve registers at the server and serves one stream to its end, or until Renew. hint is the leader's address
// if the server is not the leader.
func (s *Session) serve(ctx context.Context, address string) (welcomed bool, hint string, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	s.setCancel(cancel)
	defer s.setCancel(nil)
	welcomed, hint, err = s.runStream(ctx, address)
	if cause := context.Cause(ctx); errors.Is(cause, errRenewed) {
		err = cause
	}
	return welcomed, hint, err
}

func (s *Session) setCancel(cancel context.CancelCauseFunc) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cancel = cancel
}

func (s *Session) runStream(ctx context.Context, address string) (welcomed bool, hint string, err error) {
	conn, err := s.cfg.Dial(address)
	if err != nil {
		return false, "", err
	}
	defer func() { _ = conn.Close() }()
	servers := wire.NewServersClient(conn)
	number, hint, err := s.register(ctx, servers)
	if err != nil {
		return false, hint, err
	}
	// Ends the stream and its sender, however serve returns.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := servers.Session(ctx)
	if err != nil {
		return false, "", fmt.Errorf("open a session: %w", err)
	}
	out := newOutbox()
	hello, err := s.cfg.Handler.Hello(ctx, number, out)
	if err != nil {
		return false, "", err
	}
	defer s.cfg.Handler.Closed(context.WithoutCancel(ctx), out)
	hello.Session, hello.BootId = number, s.cfg.BootID
	if err := stream.Send(&wire.FromClient{Body: &wire.FromClient_Hello{Hello: hello}}); err != nil {
		return false, "", fmt.Errorf("send hello: %w", streamError(stream, err))
	}
	first, err := s.awaitWelcome(cancel, stream)
	if err != nil {
		return false, trailerValue(stream.Trailer(), leaderTrailer), err
	}
	s.leaderAddress.Store(address)
	s.set(servers, number)
	defer s.set(nil, 0)
	if err := s.cfg.Handler.Receive(ctx, first); err != nil {
		return true, "", err
	}
	var background sync.WaitGroup
	var replaced error
	leases := make(chan struct{}, 1)
	background.Go(func() { out.pump(ctx, stream) })
	background.Go(func() {
		if replaced = s.watchSilence(ctx, first.GetWelcome(), leases); replaced != nil {
			cancel()
		}
	})
	defer func() {
		cancel()
		background.Wait()
		err = cmp.Or(replaced, err)
	}()
	for {
		m, err := stream.Recv()
		if err != nil {
			return true, trailerValue(stream.Trailer(), leaderTrailer), err
		}
		if m.GetLease() != nil {
			wait.Notify(leases)
		}
		if spec := m.GetRun(); spec != nil {
			if err := level.CheckFloor("the cluster", spec.GetLevel()); err != nil {
				return true, "", &outdatedError{term: first.GetWelcome().GetTerm(), cause: err}
			}
		}
		if err := s.cfg.Handler.Receive(ctx, m); err != nil {
			return true, "", err
		}
	}
}

func (s *Session) register(ctx context.Context, servers wire.ServersClient) (number uint64, hint string, err error) {
	req, err := s.cfg.Handler.Registration()
	if err != nil {
		return 0, "", err
	}
	req.BootId = s.cfg.BootID
	ctx, cancel := context.WithTimeout(ctx, s.callTimeout)
	defer cancel()
	var trailer metadata.MD
	resp, err := servers.Register(ctx, req, grpc.Trailer(&trailer))
	if err != nil {
		switch status.Code(err) {
		case codes.InvalidArgument, codes.PermissionDenied:
			return 0, "", fmt.Errorf("%w: %w", errRejected, sheafError(err, trailer))
		}
		return 0, trailerValue(trailer, leaderTrailer), fmt.Errorf("register: %w", err)
	}
	if err := s.cfg.Handler.Registered(resp); err != nil {
		return 0, "", fmt.Errorf("%w: %w", errRejected, err)
	}
	return resp.GetSession(), "", nil
}

func sheafError(err error, trailer metadata.MD) error {
	return sheaf.Denied.New(status.Convert(err).Message()).WithHint(trailerValue(trailer, hintTrailer))
}

// awaitWelcome receives the first message, with a timeout: a server that lost its leadership meanwhile may
// never send it.
func (s *Session) awaitWelcome(cancel context.CancelFunc, stream wire.Servers_SessionClient) (*wire.FromServer, error) {
	timeout := time.AfterFunc(s.callTimeout, cancel)
	m, err := stream.Recv()
	if !timeout.Stop() {
		return nil, fmt.Errorf("no welcome within %v", s.callTimeout)
	}
	if err != nil {
		return nil, fmt.Errorf("wait for welcome: %w", err)
	}
	if m.GetWelcome() == nil {
		return nil, fmt.Errorf("the server's first message is %T, not a welcome", m.GetBody())
	}
	return m, nil
}

// trailerValue returns the first value of a trailer, or "".
func trailerValue(md metadata.MD, name string) string {
	if v := md.Get(name); len(v) > 0 {
		return v[0]
	}
	return ""
}

// streamError returns why a stream broke: a failed send says only that it did.
func streamError(stream wire.Servers_SessionClient, err error) error {
	if _, rerr := stream.Recv(); rerr != nil {
		return rerr
	}
	return err
}
