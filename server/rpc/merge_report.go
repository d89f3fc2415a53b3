package rpc

import (
	"context"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// ReportMerge takes the report of the node that merges or reduces a run.
func (s *Service) ReportMerge(ctx context.Context, report *wire.MergeReport) (*wire.MergeReportReply, error) {
	return &wire.MergeReportReply{}, unaryStatus(ctx, s.reportMerge(ctx, report))
}

func (s *Service) reportMerge(ctx context.Context, report *wire.MergeReport) error {
	h, err := s.leaderHub()
	if err != nil {
		return err
	}
	attempt := report.GetAttempt()
	if attempt.GetMergeAttempt() == 0 && attempt.GetReduceAttempt() == 0 || len(report.Relayed) > wire.MaxRelayed {
		return sheaf.Invalid.New("the report is malformed")
	}
	snap, node := h.Snapshot(), sheaf.NodeID(attempt.Node)
	if err := authorizeNode(ctx, snap, node); err != nil {
		return err
	}
	r := snap.Run(sheaf.RunID(attempt.Run))
	if err := checkAttempt(r, attempt); err != nil {
		return err
	}
	if err := authorizeMerger(ctx, snap.Node(node), r, attempt.MergeAttempt, attempt.ReduceAttempt); err != nil {
		return err
	}
	h.Observer.MergeReport(r, report)
	return nil
}
