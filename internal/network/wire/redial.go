package wire

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
)

const (
	// redialTimeout is how long a call waits for a new attempt to connect. It allows a few round trips between continents, and
	// limits the delay that a silent peer causes.
	redialTimeout = time.Second
	// redialPoll is the interval at which the call checks the attempt. gRPC does not report repeated failures.
	redialPoll = 5 * time.Millisecond
)

// redialer makes a call on a failed connection try to connect first. Without it, gRPC returns the last attempt's error until its backoff
// ends, up to two minutes after the peer is back. ResetConnectBackoff alone would only help later calls.
type redialer struct {
	connect func(context.Context) (net.Conn, error)

	started, failed atomic.Int64 // the numbers of the last attempts that began, and that failed before a handshake
	stalledAt       atomic.Int64 // their sum when a call last timed out
}

func (r *redialer) options() []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithContextDialer(r.dial),
		grpc.WithChainUnaryInterceptor(func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn,
			call grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			r.redial(ctx, conn)
			return call(ctx, method, req, reply, conn, opts...)
		}),
		grpc.WithChainStreamInterceptor(func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string,
			open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
			r.redial(ctx, conn)
			return open(ctx, desc, conn, method, opts...)
		}),
	}
}

func (r *redialer) dial(ctx context.Context, _ string) (net.Conn, error) {
	attempt := r.started.Add(1)
	conn, err := r.connect(ctx)
	if err != nil {
		r.failed.Store(attempt)
	}
	return conn, err
}

// redial ends the backoff of a failed connection, and waits for the result of the next attempt. It does not wait for an attempt that
// has already stalled another call.
func (r *redialer) redial(ctx context.Context, conn *grpc.ClientConn) {
	if conn.GetState() != connectivity.TransientFailure {
		return
	}
	started := r.started.Load()
	if r.stalledAt.Load() == started+r.failed.Load() {
		conn.ResetConnectBackoff()
		return
	}
	for deadline := time.Now().Add(redialTimeout); time.Now().Before(deadline); {
		if r.started.Load() == started {
			conn.ResetConnectBackoff() // repeated, because it has no effect just before a backoff begins
		}
		poll, cancel := context.WithTimeout(ctx, redialPoll)
		changed := conn.WaitForStateChange(poll, connectivity.TransientFailure)
		cancel()
		if changed || ctx.Err() != nil || r.failed.Load() > started {
			return
		}
	}
	r.stalledAt.Store(r.started.Load() + r.failed.Load())
}
