package federation

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// callerKeyUsage is the usage that the certificates of callers must allow.
const callerKeyUsage = x509.ExtKeyUsageClientAuth

// serviceConn is the connection to the gRPC services of a region. Federation.mu protects it.
type serviceConn struct {
	conn   *grpc.ClientConn     // nil before the first Connect
	links  map[net.Conn]*server // the open connections below it
	target *server              // the server that they should lead to
}

// outdated reports whether a connection to the server from should lead to best instead: because from no longer responds,
// or because best is the leader.
func outdated(from, best *server) bool {
	return from != best && (!from.reachable || best != nil && best.leader)
}

// follow closes the connections that should lead to best instead, so that the next calls go there.
func (s *serviceConn) follow(best *server) {
	for link, to := range s.links {
		if outdated(to, best) {
			delete(s.links, link)
			go link.Close() // sends a TLS alert, which may take a moment
		}
	}
	if s.target != best && best != nil && s.conn != nil {
		s.conn.ResetConnectBackoff()
	}
	s.target = best
}

// Connect returns the connection to the gRPC services that a region's leader offers to regions. It follows the leader:
// a moment after another server becomes leader, calls in progress fail, and new ones go there. All callers share the
// connection, so they must not close it. The called service learns the name of this region from Caller.
func (f *Federation) Connect(region string) (*grpc.ClientConn, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return nil, sheaf.Unavailable.New("this server is stopping").WithField("region")
	}
	r, _, err := f.pickServer(region)
	if err != nil {
		return nil, err
	}
	if r.services.conn != nil && r.services.conn.GetState() != connectivity.Shutdown {
		return r.services.conn, nil
	}
	r.services.links = map[net.Conn]*server{}
	r.services.conn, err = wire.DialThrough(region, func(ctx context.Context) (net.Conn, error) { return f.dialServices(ctx, r) },
		grpc.WithChainUnaryInterceptor(func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn,
			call grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			return call(f.withCallerHeader(ctx), method, req, reply, conn, opts...)
		}),
		grpc.WithChainStreamInterceptor(func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string,
			stream grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
			return stream(f.withCallerHeader(ctx), desc, conn, method, opts...)
		}))
	return r.services.conn, err
}

// withCallerHeader adds the name of this region to a call.
func (f *Federation) withCallerHeader(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, callerHeader, f.conf.Name)
}

// dialServices connects to the services of a region's best server.
func (f *Federation) dialServices(ctx context.Context, r *region) (net.Conn, error) {
	f.mu.Lock()
	_, s, err := f.pickServer(r.name)
	f.mu.Unlock()
	if err != nil {
		return nil, err
	}
	conn, err := f.dial(ctx, s.address, protocolGRPC, func(h pki.Holder) error { return f.verifyPeer(s.address, h) })
	if err != nil {
		return nil, err
	}
	l := &trackedConn{Conn: conn, f: f, r: r}
	f.mu.Lock()
	current := !outdated(s, r.best())
	if current {
		r.services.links[l] = s
	}
	f.mu.Unlock()
	if !current {
		conn.Close()
		return nil, fmt.Errorf("region %q has another leader now", r.name)
	}
	return l, nil
}

// trackedConn is a connection that its region forgets once it is closed.
type trackedConn struct {
	net.Conn
	f *Federation
	r *region
}

// Close implements net.Conn.
func (l *trackedConn) Close() error {
	l.f.mu.Lock()
	delete(l.r.services.links, l)
	l.f.mu.Unlock()
	return l.Conn.Close()
}

// disconnect closes the connections to other regions.
func (f *Federation) disconnect() {
	f.mu.Lock()
	f.closed = true
	var conns []*grpc.ClientConn
	for _, r := range f.regions {
		if r.services.conn != nil {
			conns = append(conns, r.services.conn)
		}
	}
	f.mu.Unlock()
	for _, c := range conns {
		_ = c.Close() // it may be closed already
	}
	f.transport.CloseIdleConnections()
}

// RegisterService implements grpc.ServiceRegistrar: it offers a service to all regions. Call it before Run.
func (f *Federation) RegisterService(desc *grpc.ServiceDesc, impl any) {
	f.services.RegisterService(desc, impl)
}

func (f *Federation) newServices() *grpc.Server {
	return grpc.NewServer(append(wire.ServerLimits(),
		grpc.Creds(portCredentials{TransportCredentials: insecure.NewCredentials(), f: f}),
		grpc.ChainUnaryInterceptor(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
			ctx, err := f.authenticate(ctx)
			if err != nil {
				return nil, err
			}
			return handle(ctx, req)
		}),
		grpc.ChainStreamInterceptor(func(srv any, st grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
			ctx, err := f.authenticate(st.Context())
			if err != nil {
				return err
			}
			return handle(srv, &callerStream{ServerStream: st, ctx: ctx})
		}),
	)...)
}

// authenticate returns the context of a call with the name of the region that it comes from.
func (f *Federation) authenticate(ctx context.Context) (context.Context, error) {
	name := ""
	if names := metadata.ValueFromIncomingContext(ctx, callerHeader); len(names) == 1 {
		name = names[0]
	}
	var h pki.Holder
	if p, ok := peer.FromContext(ctx); ok {
		info, _ := p.AuthInfo.(authInfo)
		h = info.holder
	}
	if err := f.verifyCaller(name, h); err != nil {
		return nil, status.Error(codes.PermissionDenied, err.Error())
	}
	return context.WithValue(ctx, callerKey{}, name), nil
}

// callerStream is a stream whose context names the calling region.
type callerStream struct {
	grpc.ServerStream
	ctx context.Context
}

// Context implements grpc.ServerStream.
func (s *callerStream) Context() context.Context { return s.ctx }

// portCredentials are the credentials of a gRPC server behind the port, which has already done the handshake.
type portCredentials struct {
	credentials.TransportCredentials
	f *Federation
}

// ServerHandshake returns the result of the port's handshake.
func (v portCredentials) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	secured, ok := conn.(*tls.Conn)
	if !ok {
		return conn, authInfo{}, nil
	}
	h, err := v.f.verifyServer(secured.ConnectionState(), callerKeyUsage)
	return conn, authInfo{credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}, h}, err
}

// authInfo is gRPC's AuthInfo of a connection: the holder of the caller's certificate, or nobody without TLS.
type authInfo struct {
	credentials.CommonAuthInfo
	holder pki.Holder
}

// AuthType returns the name of this type.
func (authInfo) AuthType() string { return "federation" }

// serveServices serves gRPC until ctx is done. It cuts off calls in progress, because streams do not end by themselves.
func (f *Federation) serveServices(ctx context.Context) error {
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		<-ctx.Done()
		f.services.Stop()
	}()
	err := f.services.Serve(f.listener(protocolGRPC))
	if ctx.Err() == nil {
		return fmt.Errorf("serve gRPC to other regions: %w", err)
	}
	<-stopped
	return ctx.Err()
}
