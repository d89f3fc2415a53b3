package server_test

import (
	"net"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/network/wire"
)

// probeAddresses has one for each test, so that a restarted fake client keeps its address.
var probeAddresses sync.Map

// serveProbes returns the address of a node that answers only the leader's probes. A node that fails one gets no work.
func serveProbes(t testing.TB) string {
	if address, ok := probeAddresses.Load(t); ok {
		return address.(string)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	g := grpc.NewServer(append(wire.ServerOptions(), grpc.UnknownServiceHandler(answerProbe))...)
	go func() { _ = g.Serve(l) }() // until Stop
	t.Cleanup(g.Stop)
	probeAddresses.Store(t, l.Addr().String())
	return l.Addr().String()
}

func answerProbe(_ any, stream grpc.ServerStream) error {
	if method, _ := grpc.MethodFromServerStream(stream); method == wire.Nodes_Space_FullMethodName {
		return status.Error(codes.Unimplemented, "a fake client has no disk")
	}
	return status.Error(codes.Unavailable, "a fake client has no service")
}
