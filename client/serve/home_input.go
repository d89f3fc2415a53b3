package serve

import (
	"io"

	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/internal/network/datatoken"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// ReadFromHome implements the service. The token names the namespace, so it is required even without TLS.
func (n *Nodes) ReadFromHome(req *wire.HomeInput, stream grpc.ServerStreamingServer[wire.FilePiece]) error {
	ctx, s, done, err := n.gate.enter(stream.Context())
	if err != nil {
		return err
	}
	defer done()
	claims, err := s.claims(ctx, datatoken.FromContext(ctx))
	if err == nil {
		err = datatoken.Allows(claims, sheaf.RunID(req.GetSource()), nil)
	}
	if err != nil {
		return toStatus(err)
	}
	return toStatus(s.Results.Keep(ctx, claims.Namespace, req, func(data io.Reader) error {
		return copyPieces(data, func(b []byte) error { return stream.Send(&wire.FilePiece{Data: b}) })
	}))
}
