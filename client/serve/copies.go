package serve

import (
	"context"

	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/client/transfer"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

var errUneven = sheaf.Invalid.New("the ranges' columns have different lengths")

// Pull implements the service.
func (n *Nodes) Pull(req *wire.PullRequest, stream grpc.ServerStreamingServer[wire.FilePiece]) error {
	ctx, s, done, err := n.gate.enter(stream.Context())
	if err != nil {
		return err
	}
	defer done()
	if req.Outputs == nil || !req.Outputs.IsEven() || !req.WithoutFiles.IsEven() {
		return toStatus(errUneven)
	}
	run := sheaf.RunID(req.Outputs.Run)
	if err := s.authorize(ctx, run, req.Outputs); err != nil {
		return toStatus(err)
	}
	st, err := s.run(run)
	if err == nil {
		to := pieceWriter(func(b []byte) error { return stream.Send(&wire.FilePiece{Data: b}) })
		err = transfer.Supply(ctx, st, req, to, func(k store.Key, reason string) {
			s.ReportMissing(run, k.Partition, k.Attempt, reason)
		})
	}
	return toStatus(err)
}

// Check implements the service.
func (n *Nodes) Check(ctx context.Context, e *wire.Expected) (*wire.Lacking, error) {
	_, s, done, err := n.enterFromServer(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	if !e.Outputs.IsEven() {
		return nil, toStatus(errUneven)
	}
	report, err := s.FindMissing(e)
	return report, toStatus(err)
}
