package containerd

import (
	"context"
	"net"
	"sync"
	"time"

	client "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/pkg/namespaces"
	"github.com/containerd/errdefs"
	"github.com/containerd/errdefs/pkg/errgrpc"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/sheaf-run/agent/drivers/schema"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// DefaultAddress is the socket of Debian's containerd.
	DefaultAddress = schema.ContainerdDefault
	// AddressVariable is the environment variable that overrides DefaultAddress.
	AddressVariable = schema.ContainerdVariable

	// daemonDialTimeout bounds the connection to a socket on this machine. The daemon may be waiting for a CPU.
	// A socket without a listener fails immediately.
	daemonDialTimeout = 20 * time.Second
	// reconnectDelay is the delay between attempts to reach a missing daemon. maxReconnectDelay caps the transport's own exponential
	// backoff.
	reconnectDelay    = 100 * time.Millisecond
	maxReconnectDelay = 500 * time.Millisecond
	// daemonRestartTimeout is how long the creation of a container waits for a restarting daemon.
	daemonRestartTimeout = time.Minute
)

// daemon is the connection to containerd.
type daemon struct {
	address string

	mu   sync.Mutex
	conn *client.Client

	copyMu sync.Mutex // locked while the agent's program is copied
}

// connect returns the connection. It is created once, and the transport keeps it up through restarts of the
// daemon. If nothing listens on the socket, connect fails immediately with class sheaf.Unavailable. The returned
// context has the driver's namespace.
func (d *daemon) connect(ctx context.Context) (*client.Client, context.Context, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.conn == nil {
		dial := net.Dialer{Timeout: daemonDialTimeout}
		probe, err := dial.DialContext(ctx, "unix", d.address)
		if err != nil {
			return nil, ctx, sheaf.Unavailable.New("cannot connect to containerd").WithCause(err).
				WithHint("start containerd, or set its socket in client.containerd.address, or " + AddressVariable)
		}
		_ = probe.Close() // nothing was written
		conn, err := client.New(d.address, client.WithDefaultPlatform(machinePlatform), client.WithDialOpts([]grpc.DialOption{
			grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
				return dial.DialContext(ctx, "unix", d.address)
			}),
			grpc.WithConnectParams(grpc.ConnectParams{MinConnectTimeout: daemonDialTimeout,
				Backoff: backoff.Config{BaseDelay: reconnectDelay, Multiplier: 2, MaxDelay: maxReconnectDelay}}),
		}))
		if err != nil {
			return nil, ctx, sheaf.Unavailable.New("connect to containerd at " + d.address).WithCause(err)
		}
		d.conn = conn
	}
	return d.conn, namespaces.WithNamespace(ctx, namespace), nil
}

// isDaemonDown reports whether an error means that the daemon is not running at present.
func isDaemonDown(err error) bool {
	return err != nil && (errdefs.IsUnavailable(err) || errdefs.IsUnavailable(errgrpc.ToNative(err)))
}
