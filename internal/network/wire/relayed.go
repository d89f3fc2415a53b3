package wire

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// RegionOutputs reads outputs that are stored in another region, through a server of this one. It has only the methods that a
// merge needs.
type RegionOutputs struct {
	NodesClient // nil
	Region      string
	Relays      RelaysClient
}

// ReadRecords implements NodesClient.
func (r *RegionOutputs) ReadRecords(ctx context.Context, req *ReadRecordsRequest,
	opts ...grpc.CallOption) (grpc.ServerStreamingClient[ReadRecordsReply], error) {
	return r.Relays.ReadRecords(ctx, &RelayedRecords{Region: r.Region, Request: req}, opts...)
}

// ReadFile implements NodesClient.
func (r *RegionOutputs) ReadFile(ctx context.Context, req *ReadFileRequest,
	opts ...grpc.CallOption) (grpc.ServerStreamingClient[FilePiece], error) {
	return r.Relays.ReadFile(ctx, &RelayedFile{Region: r.Region, Request: req}, opts...)
}

// PassedOn returns the code with which a server passes on the error of another server. That the other one no longer leads must not send
// the caller in search of its own leader.
func PassedOn(err error) codes.Code {
	if code := status.Code(err); code != codes.FailedPrecondition {
		return code
	}
	return codes.Unavailable
}
