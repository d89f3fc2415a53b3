package gateway

import (
	"context"
	"errors"
	"io"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/sheaf-run/agent/internal/network/datatoken"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// request is the first message of a relayed call.
type request interface {
	proto.Message
	GetRun() string
}

// relayed lists the methods of lasting nodes that transient clients may call, with the types of their requests.
var relayed = map[string]func() request{
	wire.Nodes_ReadRecords_FullMethodName:  func() request { return new(wire.ReadRecordsRequest) },
	wire.Nodes_ReadFile_FullMethodName:     func() request { return new(wire.ReadFileRequest) },
	wire.Nodes_ReadResult_FullMethodName:   func() request { return new(wire.ReadResultRequest) },
	wire.Nodes_Push_FullMethodName:         func() request { return new(wire.PushRequest) },
	wire.Nodes_Probe_FullMethodName:        func() request { return new(wire.ProbeRequest) },
	wire.Nodes_ReadFromHome_FullMethodName: func() request { return new(wire.HomeInput) },
}

// relay passes a call on to the lasting node that its header names, and stores nothing. It checks the namespace of the first request's
// run, and the node checks the data token. All other messages stay encoded: Empty keeps their fields as unknown ones.
func (g *Gateway) relay(_ any, from grpc.ServerStream) error {
	method, _ := grpc.MethodFromServerStream(from)
	newRequest := relayed[method]
	if newRequest == nil {
		return status.Errorf(codes.PermissionDenied, "%s is not relayed", method)
	}
	first := newRequest()
	if err := from.RecvMsg(first); err != nil {
		return err
	}
	caller, token := wire.TransientCaller(from.Context()), datatoken.FromContext(from.Context())
	conn, err := g.route(from.Context(), caller, sheaf.RunID(first.GetRun()))
	if err != nil {
		return err
	}
	if len(token) == 0 { // clients before level 7 take a call without one for a server's own
		return status.Error(codes.PermissionDenied, "a relayed call needs a data token")
	}
	ctx, cancel := context.WithCancel(from.Context())
	defer cancel()
	ctx = datatoken.NewContext(metadata.AppendToOutgoingContext(ctx, wire.RelayedForHeader, caller.Identity.Name), token)
	to, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
	if err != nil {
		return err
	}
	go func() { // ends with the call at the latest
		for m := proto.Message(first); to.SendMsg(m) == nil; { // RecvMsg reports why it failed
			m = new(emptypb.Empty)
			if err := from.RecvMsg(m); errors.Is(err, io.EOF) {
				_ = to.CloseSend()
				return
			} else if err != nil {
				cancel()
				return
			}
		}
	}()
	for {
		m := new(emptypb.Empty)
		if err := to.RecvMsg(m); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if err := from.SendMsg(m); err != nil {
			return err
		}
	}
}

// route returns the connection for a call about a run, if the caller's token has the run's namespace.
func (g *Gateway) route(ctx context.Context, caller *wire.TransientPeer, run sheaf.RunID) (grpc.ClientConnInterface, error) {
	snap := g.Snapshot()
	if token, r := snap.JoinToken(caller.Token), snap.Run(run); token == nil || r == nil ||
		!slices.Contains(token.Namespaces, r.Job.Namespace) {
		return nil, status.Errorf(codes.PermissionDenied, "the namespaces of join token %s have no run %.64q", caller.Token, run)
	}
	id := append(metadata.ValueFromIncomingContext(ctx, wire.RelayToHeader), "")[0]
	n := snap.Node(sheaf.NodeID(id))
	if n == nil || n.Transient != nil || n.Remote != "" {
		return nil, status.Errorf(codes.Unavailable, "there is no lasting node %.64q", id)
	}
	conn, err := g.Dial(&n.Node)
	if err != nil {
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	return conn, nil
}
