package httpapi

import (
	"context"
	"errors"
	"io"
	"slices"

	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

const maxNamedLosses = 10

func (a *API) copies(ctx context.Context, _ *struct{}) (*Body[sheaf.CopyReport], error) {
	if err := a.verifyRead(ctx, false); err != nil {
		return nil, err
	}
	report, err := a.Server.Copies()
	named := slices.DeleteFunc(report.Lost.Named, func(r sheaf.RunName) bool { return !aclFrom(ctx).Allows(ReadJobs, r.Namespace) })
	report.Lost.Named = named[:min(len(named), maxNamedLosses)]
	return &Body[sheaf.CopyReport]{Body: report}, err
}

// openEither opens a stream on a node, or else on a second one, which may be "". A dead node counts as ready for some seconds, and a file
// may be damaged. It returns the node that has responded.
func openEither[T any](a *API, first, second sheaf.NodeID, open func(wire.NodesClient) (grpc.ServerStreamingClient[T], error),
) (grpc.ServerStreamingClient[T], sheaf.NodeID, error) {
	try := func(node sheaf.NodeID) (grpc.ServerStreamingClient[T], error) {
		conn, err := a.Server.Node(node)
		if err != nil {
			return nil, err
		}
		stream, err := open(conn)
		if err != nil {
			return nil, nodeError(node, err)
		}
		head, err := stream.Recv()
		return &begunStream[T]{ServerStreamingClient: stream, head: head, hasEnded: errors.Is(err, io.EOF)}, nodeError(node, err)
	}
	stream, err := try(first)
	if err != nil && second != "" {
		if other, otherErr := try(second); otherErr == nil {
			return other, second, nil
		}
	}
	return stream, first, err
}

// begunStream is a stream whose first message has been received.
type begunStream[T any] struct {
	grpc.ServerStreamingClient[T]
	head     *T
	hasEnded bool
}

// Recv returns the next message.
func (s *begunStream[T]) Recv() (*T, error) {
	if s.hasEnded {
		return nil, io.EOF
	}
	if head := s.head; head != nil {
		s.head = nil
		return head, nil
	}
	return s.ServerStreamingClient.Recv()
}
