package merge

import (
	"context"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// reportTimeout limits the delay that a report causes. It only explains a run, so it may be lost.
	reportTimeout = 2 * time.Second
	// reportInterval is how often a merge repeats that it waits for a node, so that a new leader learns it too.
	reportInterval = 5 * time.Second
)

// report is what a merge has told the leader about other nodes.
type report struct {
	mu          sync.Mutex
	relayed     []*wire.NodeError
	unreachable *wire.NodeError
	sent        time.Time
}

func nodeError(node sheaf.NodeID, err error) *wire.NodeError {
	return &wire.NodeError{Node: string(node), Error: strings.ToValidUTF8(status.Convert(err).Message(), "?")}
}

// reportRelayed reports why the merge publishes the files of a holder itself.
func (m *Merge) reportRelayed(ctx context.Context, node sheaf.NodeID, err error) {
	m.report.mu.Lock()
	defer m.report.mu.Unlock()
	if len(m.report.relayed) < wire.MaxRelayed {
		m.report.relayed = append(m.report.relayed, nodeError(node, err))
		m.sendReport(ctx)
	}
}

// observe reports if the result of a call shows that a node cannot be reached, or can be again.
func (m *Merge) observe(ctx context.Context, node sheaf.NodeID, err error) {
	isUnreachable := err != nil && (status.Code(err) == codes.Unavailable || sheaf.ClassOf(err) == sheaf.Unavailable)
	r := &m.report
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case isUnreachable && (r.unreachable == nil || time.Since(r.sent) > reportInterval):
		r.unreachable = nodeError(node, err)
	case err == nil && r.unreachable != nil && r.unreachable.Node == string(node):
		r.unreachable = nil
	default:
		return
	}
	m.sendReport(ctx)
}

// sendReport sends the report, whose lock the caller holds.
func (m *Merge) sendReport(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	if leader, _, err := m.Leader(ctx); err == nil {
		_, _ = leader.ReportMerge(ctx,
			&wire.MergeReport{Attempt: m.request(0), Relayed: m.report.relayed, Unreachable: m.report.unreachable})
	}
	m.report.sent = time.Now()
}
