package wire

import (
	"context"

	"google.golang.org/grpc"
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
