package agent

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/agent/audit"
	"github.com/sheaf-run/agent/internal/engine"
	"github.com/sheaf-run/agent/internal/network/tunnel"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/gateway"
	"github.com/sheaf-run/agent/sheaf"
)

// JoinOptions configure a transient client.
type JoinOptions struct {
	Token string
	// TokenFile is where Token was read from, or "". If it leads to a regular file, that is hidden from tasks like a key.
	TokenFile string
	// Pipe, if not nil, carries the token and all connections; see [Agent.ServePipe]. At its end the client kills its tasks and stops.
	Pipe io.ReadWriteCloser
	// Config may have a client block, a datacenter and a log level.
	Config Config
	// Launch names the launch that has started the client, if a launcher has.
	Launch string
	// InPlace makes it the client of a command with which it shares its files. Tasks inherit the variables of this process, and may read
	// what its user may. It stops them and exits when the command is gone.
	InPlace bool
	// Isolate gives the tasks of such a client only the variables and files of their job, as on a cluster.
	Isolate bool
	// UserSources lets tasks read buckets and web servers with the settings of this process's user. InPlace implies it.
	UserSources bool
	// AnyRuntime lets Apptainer, runc, crun or Engine run the containers, if containerd cannot be used.
	AnyRuntime bool
	Engine     *engine.Engine
	// HostCache, if set, has a directory for each host, in which fetched files outlive the client.
	HostCache string

	Idle          time.Duration // leave after so long without work; 0: never
	Until         time.Time     // leave at this time; zero: shortly before the end of a Slurm allocation, or else never
	Grace         time.Duration // for running tasks, when leaving
	ServerTimeout time.Duration // fail after so long without a lease

	Version string
	Logger  *slog.Logger
	// Ready is called once the node can get work. It may be nil.
	Ready func(name, pool string)
}

// ServePipe serves the transient client at the other end of a pipe, `agent pool join -stdio`, and sends it the token. It returns when the
// pipe has ended or ctx is done, and closes the pipe. It fails if no client has responded. Closing leave makes the client leave in order.
// The agent must be a running server.
func (a *Agent) ServePipe(ctx context.Context, pipe io.ReadWriteCloser, token string, leave <-chan struct{}) error {
	return tunnel.ServePipe(ctx, pipe, token, leave, func(conn net.Conn) { a.server.ServeTransient(ctx, conn) })
}

// ServeTransient accepts transient clients, and nobody else, on a further listener until ctx is done, and closes it. The agent must be a
// running server with TLS, as a private one is.
func (a *Agent) ServeTransient(ctx context.Context, l net.Listener) error {
	if a.keys == nil {
		_ = l.Close()
		return sheaf.Internal.New("a listener for transient clients needs TLS")
	}
	port := wire.NewTransientPort(l, a.keys)
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return port.Run(ctx) })
	a.server.AcceptTransient(ctx, port.Listener(0))
	return g.Wait()
}

// auditJoin records that a transient client has joined or was rejected.
func (a *Agent) auditJoin(attempt gateway.Attempt) {
	if a.audit == nil {
		return
	}
	r := audit.Record{Result: audit.Done, Status: http.StatusOK, Token: attempt.Token, Address: attempt.Address, Region: a.conf.Region,
		Agent: a.conf.Name, Method: "JOIN", Endpoint: "rpc", Kind: "node", Object: string(attempt.Node)}
	if attempt.Err != nil {
		r.Result, r.Status, r.Code = audit.Rejected, http.StatusForbidden, string(sheaf.ClassOf(attempt.Err))
	}
	a.audit.Write(r)
}
