package wire

import (
	"context"
	"fmt"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
)

const (
	// MaxMessage is the maximum size of a gRPC message. The largest are a RunSpec with its job (1 MiB), and a Hello
	// that lists the executions of a client after a long absence.
	MaxMessage = 8 << 20
	// maxStreams is the maximum number of concurrent calls on a connection.
	maxStreams = 1024
	// maxHeaderBytes is the maximum size of a call's headers; real calls have only a few.
	maxHeaderBytes = 16 << 10
	// flowWindow is the HTTP/2 window of a stream and of a connection. It allows full speed on a LAN, and limits how
	// much we buffer for a slow reader.
	flowWindow = 1 << 20
	// keepaliveTime is how long a connection may be silent before a probe, and keepaliveTimeout how long the probe may
	// take. Together they detect a dead peer before its lease of 10 s and the grace period end.
	keepaliveTime    = 10 * time.Second
	keepaliveTimeout = 5 * time.Second
	// keepaliveMin is the minimum interval between the probes of a client that a server accepts.
	keepaliveMin = 5 * time.Second
	// handshakeTimeout limits the time to set up a connection.
	handshakeTimeout = 5 * time.Second
)

// ServerOptions returns the settings of every gRPC server. The server is behind a [Mux], which does the TLS
// handshakes. [PeerIdentity] returns the caller's identity, and the table of methods lists who may call which method.
func ServerOptions() []grpc.ServerOption {
	return append(ServerLimits(),
		grpc.Creds(muxCredentials{insecure.NewCredentials()}),
		grpc.ChainUnaryInterceptor(authorizeCall),
		grpc.ChainStreamInterceptor(authorizeStream),
	)
}

// ServerLimits returns the limits and timeouts of every gRPC server.
func ServerLimits() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.MaxRecvMsgSize(MaxMessage),
		grpc.MaxSendMsgSize(MaxMessage),
		grpc.MaxConcurrentStreams(maxStreams),
		grpc.MaxHeaderListSize(maxHeaderBytes),
		grpc.InitialWindowSize(flowWindow),
		grpc.InitialConnWindowSize(flowWindow),
		grpc.ConnectionTimeout(handshakeTimeout),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: keepaliveTime, Timeout: keepaliveTimeout}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: keepaliveMin, PermitWithoutStream: true}),
	}
}

// reconnectMax is the longest backoff between attempts to connect through a function: it knows where to connect, so an
// attempt is cheap.
const reconnectMax = 5 * time.Second

// DialThrough returns a connection that the first call opens, and that opens again after it broke. The function opens the connection, and
// secures it. The name appears in errors.
func DialThrough(name string, connect func(context.Context) (net.Conn, error), options ...grpc.DialOption) (*grpc.ClientConn, error) {
	backoffConfig := backoff.DefaultConfig
	backoffConfig.BaseDelay, backoffConfig.MaxDelay = reconnectMax/50, reconnectMax
	return newClient(name, connect, append(options,
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoffConfig, MinConnectTimeout: handshakeTimeout}),
	)...)
}

func newClient(address string, connect func(context.Context) (net.Conn, error), options ...grpc.DialOption) (*grpc.ClientConn, error) {
	options = append(options, (&redialer{connect: connect}).options()...)
	conn, err := grpc.NewClient("passthrough:///"+address, append(options,
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(MaxMessage), grpc.MaxCallSendMsgSize(MaxMessage)),
		grpc.WithInitialWindowSize(flowWindow),
		grpc.WithInitialConnWindowSize(flowWindow),
		grpc.WithMaxHeaderListSize(maxHeaderBytes),
		grpc.WithIdleTimeout(0),
		grpc.WithDisableServiceConfig(),
		grpc.WithNoProxy(),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepaliveTime, Timeout: keepaliveTimeout, PermitWithoutStream: false}),
	)...)
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", address, err)
	}
	return conn, nil
}
