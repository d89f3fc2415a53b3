package serve

import (
	"io"

	"github.com/sheaf-run/agent/internal/network/datatoken"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// Swarm implements the service. The token names the reader, so it is required even without TLS.
func (n *Nodes) Swarm(stream wire.Nodes_SwarmServer) error {
	ctx, s, done, err := n.gate.enter(stream.Context())
	if err != nil {
		return err
	}
	defer done()
	claims, err := s.claims(ctx, datatoken.FromContext(ctx))
	if err != nil {
		return toStatus(err)
	}
	req, err := stream.Recv()
	if err != nil {
		return err
	}
	if err := datatoken.Allows(claims, sheaf.RunID(req.GetFile().GetRun()), nil); err != nil {
		return toStatus(err)
	}
	return toStatus(n.swarms.Serve(ctx, sheaf.NodeID(claims.Holder), req.GetFile(), stream))
}

// ReadShared implements the service. It requires the token that the part's holder would.
func (n *Nodes) ReadShared(req *wire.ReadSharedRequest, stream wire.Nodes_ReadSharedServer) error {
	ctx, s, done, err := n.gate.enter(stream.Context())
	if err != nil {
		return err
	}
	defer done()
	claims, err := s.claims(ctx, datatoken.FromContext(ctx))
	if err != nil {
		return toStatus(err)
	}
	mayRead := func(run sheaf.RunID) bool { return datatoken.Allows(claims, run, nil) == nil }
	return toStatus(s.Swarm.Serve(req, mayRead, func(content io.Reader) error {
		return copyPieces(content, func(b []byte) error { return stream.Send(&wire.FilePiece{Data: b}) })
	}))
}
