package wire_test

import (
	"context"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/sheaf-run/agent/internal/network/wire"
)

// The first call after a peer is back reaches it, although the connection is in backoff.
func TestCallRedials(t *testing.T) {
	const method = "/test.Missing/Method" // a server that is reached returns Unimplemented
	dialers := map[string]func(address string) (*grpc.ClientConn, error){
		"direct": wire.Dialer{}.Server,
		"through": func(address string) (*grpc.ClientConn, error) {
			return wire.DialThrough("peer", func(ctx context.Context) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, "tcp", address)
			})
		},
	}
	calls := map[string]func(context.Context, *grpc.ClientConn) error{
		"unary": func(ctx context.Context, conn *grpc.ClientConn) error {
			return conn.Invoke(ctx, method, &emptypb.Empty{}, &emptypb.Empty{})
		},
		"stream": func(ctx context.Context, conn *grpc.ClientConn) error {
			stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method)
			if err != nil {
				return err
			}
			return stream.RecvMsg(&emptypb.Empty{})
		},
	}
	for dialer, dial := range dialers {
		for kind, call := range calls {
			t.Run(dialer+"/"+kind, func(t *testing.T) {
				l, err := net.Listen("tcp", "127.0.0.1:0")
				if err != nil {
					t.Fatal(err)
				}
				address := l.Addr().String()
				l.Close()
				conn, err := dial(address)
				if err != nil {
					t.Fatal(err)
				}
				defer conn.Close()
				for range 3 {
					if err := call(t.Context(), conn); status.Code(err) != codes.Unavailable {
						t.Fatalf("while the peer is down: got %v, want Unavailable", err)
					}
				}
				if l, err = net.Listen("tcp", address); err != nil {
					t.Fatal(err)
				}
				server := grpc.NewServer()
				defer server.Stop()
				go func() { _ = server.Serve(l) }()
				if err := call(t.Context(), conn); status.Code(err) != codes.Unimplemented {
					t.Errorf("after the peer is back: got %v, want Unimplemented", err)
				}
			})
		}
	}
}

// The failure of an attempt that began before the call says nothing about the peer now.
func TestCallOutlastsEarlierAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := bufconn.Listen(1 << 16)
		server := grpc.NewServer()
		defer server.Stop()
		go func() { _ = server.Serve(l) }()
		var attempts atomic.Int64
		mayFail := make(chan struct{})
		conn, err := wire.DialThrough("peer", func(ctx context.Context) (net.Conn, error) {
			switch attempts.Add(1) {
			case 1:
				return nil, syscall.ECONNREFUSED
			case 2:
				<-mayFail
				return nil, syscall.ECONNREFUSED
			}
			return l.DialContext(ctx)
		})
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conn.Connect()
		synctest.Wait()
		conn.ResetConnectBackoff()
		synctest.Wait()
		ended := make(chan error)
		go func() { ended <- conn.Invoke(t.Context(), "/test.Missing/Method", &emptypb.Empty{}, &emptypb.Empty{}) }()
		synctest.Wait()
		close(mayFail)
		if err := <-ended; status.Code(err) != codes.Unimplemented {
			t.Errorf("got %v after %d attempts, want Unimplemented", err, attempts.Load())
		}
	})
}
