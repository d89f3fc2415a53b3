package agent

import (
	"context"
	"errors"
	"fmt"
	"net"

	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/internal/network/wire"
)

// extraClient is the listener of an additional client of a dev agent.
type extraClient struct {
	listener net.Listener
	mux      *wire.Mux
	grpc     *grpc.Server
}

func newGRPC() *grpc.Server {
	return grpc.NewServer(wire.ServerOptions()...)
}

// serveGRPC serves until ctx ends. It cuts off calls in progress, because streams do not end by themselves.
func serveGRPC(ctx context.Context, s *grpc.Server, l net.Listener) error {
	done := make(chan struct{})
	go func() {
		defer close(done)
		<-ctx.Done()
		s.Stop()
	}()
	if err := s.Serve(l); err != nil && !errors.Is(err, grpc.ErrServerStopped) && ctx.Err() == nil {
		return fmt.Errorf("serve RPC: %w", err)
	}
	<-done
	return nil
}
