package serve

import (
	"cmp"
	"context"
	"io"

	"google.golang.org/grpc"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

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
	ctx, s, done, err := n.enterFromServer(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	if !e.Outputs.IsEven() {
		return nil, toStatus(errUneven)
	}
	report, err := s.FindMissing(e)
	if err != nil || len(report.GetOutputs().GetFirst()) > 0 {
		return report, toStatus(err)
	}
	st, err := s.run(sheaf.RunID(e.Outputs.GetRun()))
	if err != nil {
		return nil, toStatus(err)
	}
	// Another node is about to give up its copies, so these must be intact to the last byte.
	for rec, err := range st.Records(transfer.Spans(e.Outputs)) {
		isIntact := err == nil && st.HasFiles(rec, contextWriter{ctx}) && st.HasLogs(ctx, rec, io.Discard)
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return nil, toStatus(err)
		}
		if !isIntact {
			report.Reason = "a file or a log of it is gone or damaged"
			report.Outputs.Add(rec.Partition, rec.Attempt)
		}
	}
	return report, nil
}

// contextWriter discards its data, and fails once its context is done.
type contextWriter struct{ ctx context.Context }

func (w contextWriter) Write(b []byte) (int, error) { return len(b), w.ctx.Err() }

// reportDamagedLog reports an attempt if an error of reading its logs says that they are corrupt, so that another copy replaces them.
func (s *Source) reportDamagedLog(run sheaf.RunID, partition int, attempt uint32, err error) {
	if status.Code(err) == codes.DataLoss {
		s.ReportMissing(run, partition, attempt, "a log of it is damaged")
	}
}
