package rpc

import (
	"context"
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/server/consensus"
	"github.com/sheaf-run/agent/sheaf"
)

// LeaderTrailer is the trailer of a FAILED_PRECONDITION response with the leader's address. It is empty if there is no leader.
const LeaderTrailer = "sheaf-leader"

// HintTrailer is the trailer with the hint of an error.
const HintTrailer = "sheaf-hint-bin"

// grpcCode returns the gRPC code of a class. FAILED_PRECONDITION always means: retry at the leader.
func grpcCode(c sheaf.Class) codes.Code {
	switch c {
	case sheaf.Invalid, sheaf.TooLarge, sheaf.Unsupported:
		return codes.InvalidArgument
	case sheaf.NotFound:
		return codes.NotFound
	case sheaf.Conflict:
		return codes.AlreadyExists
	case sheaf.NotLeader:
		return codes.FailedPrecondition
	case sheaf.Unavailable, sheaf.TimedOut:
		return codes.Unavailable
	case sheaf.Denied:
		return codes.PermissionDenied
	}
	return codes.Internal
}

// toStatus converts an error to a gRPC status. It sets a trailer with the error's hint, or with the leader's address
// if another server leads.
func toStatus(err error, trailer func(metadata.MD)) error {
	if err == nil {
		return nil
	}
	if _, ok := status.FromError(err); ok {
		return err
	}
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return status.FromContextError(err).Err()
	}
	var le *consensus.LeaderError
	if errors.As(err, &le) {
		trailer(metadata.Pairs(LeaderTrailer, le.Address))
		return status.Error(codes.FailedPrecondition, err.Error())
	}
	var sheafErr *sheaf.Error
	if errors.As(err, &sheafErr) && sheafErr.Hint != "" {
		trailer(metadata.Pairs(HintTrailer, sheafErr.Hint))
	}
	return status.Error(grpcCode(sheaf.ClassOf(err)), err.Error())
}

// Status converts the error of a failed call to a gRPC status with the codes that clients know. nil stays nil.
func Status(ctx context.Context, err error) error { return unaryStatus(ctx, err) }

func unaryStatus(ctx context.Context, err error) error {
	return toStatus(err, func(md metadata.MD) { _ = grpc.SetTrailer(ctx, md) })
}
