package outputs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxGapQueries is how many nodes are queried concurrently.
	maxGapQueries = 32
	// gapQueryTimeout is how long a node may take to respond. It reads an index, or once all records if an earlier version
	// wrote them.
	gapQueryTimeout = 10 * time.Second
)

// Gap is the number of bytes that are missing from an execution's logs.
type Gap struct{ Stdout, Stderr int64 }

// GapFinder finds the partitions whose logs are missing bytes because they printed more than is kept. The replicated log does not record
// this, so it queries the nodes that store the records, each once for a run. It is for one snapshot and one goroutine.
type GapFinder struct {
	Snapshot *state.Snapshot
	Node     func(sheaf.NodeID) (wire.NodesClient, error)

	runs   map[*state.Run]*gapReports
	silent sync.Map // the errors of nodes that have not responded in time, by number; a run may reuse the outputs of a thousand
}

type execution struct{ partition, attempt uint32 }

// gapReports holds the responses of a run's nodes, by node number.
type gapReports struct {
	mu        sync.Mutex
	gaps      map[uint32]map[execution]Gap
	errs      map[uint32]error
	leftFiles bool // tasks left files that are not kept
}

// Lookup returns how many bytes are missing from the logs of a committed output. It fails if neither of its nodes responds.
func (f *GapFinder) Lookup(ctx context.Context, m state.Origin) (Gap, error) {
	a, node := f.queryNodes(ctx, m.Run), m.Row.Node
	if a.errs[node] != nil && m.Row.Copy != 0 {
		node = m.Row.Copy
	}
	return a.gaps[node][execution{uint32(m.Partition), m.Row.Attempt}], a.errs[node]
}

// StdoutComplete reports whether the stdout of a committed output is complete. It is not if neither of its nodes responds.
func (f *GapFinder) StdoutComplete(ctx context.Context) func(state.Origin) bool {
	return func(m state.Origin) bool {
		gap, err := f.Lookup(ctx, m)
		return err == nil && gap.Stdout == 0
	}
}

// RunGaps sums up the bytes that are missing from the logs of a run's committed partitions and its reduce. The error
// says why there may be more.
func (f *GapFinder) RunGaps(ctx context.Context, r *state.Run) (list []sheaf.LogGap, queryErr error) {
	stdout, stderr := sheaf.LogGap{Log: "stdout"}, sheaf.LogGap{Log: "stderr"}
	add := func(partition int, m state.Origin) {
		gap, err := f.Lookup(ctx, m)
		if queryErr == nil {
			queryErr = err
		}
		if gap.Stdout > 0 {
			stdout.Missing, stdout.Partitions = stdout.Missing+gap.Stdout, stdout.Partitions.Add(partition)
		}
		if gap.Stderr > 0 {
			stderr.Missing, stderr.Partitions = stderr.Missing+gap.Stderr, stderr.Partitions.Add(partition)
		}
	}
	if r.Partitions == nil || !f.mayHaveGaps(ctx, r) {
		return nil, nil
	}
	origins := f.Snapshot.Origins()
	for i := range r.Partitions.Len() {
		if m, ok := origins.Lookup(r, i); ok {
			add(i, m)
		}
	}
	if e := r.Reduce; e.Done {
		row := table.Row{Attempt: e.Attempt, Node: e.Node, Copy: e.Copy}
		add(r.Partitions.Len(), state.Origin{Run: r, Partition: r.Partitions.Len(), Row: row})
	}
	for _, log := range []sheaf.LogGap{stdout, stderr} {
		if log.Missing > 0 {
			list = append(list, log)
		}
	}
	return list, queryErr
}

// LeftFiles reports whether tasks of a run that succeeded left files that are not kept.
func (f *GapFinder) LeftFiles(ctx context.Context, r *state.Run) bool {
	return r.Partitions != nil && f.queryNodes(ctx, r).leftFiles
}

// mayHaveGaps reports whether logs may have gaps, of the run or of a run whose outputs it reuses.
func (f *GapFinder) mayHaveGaps(ctx context.Context, r *state.Run) bool {
	a := f.queryNodes(ctx, r)
	found := len(a.gaps)+len(a.errs) > 0
	for _, id := range r.Reuse.Producers {
		if producer := f.Snapshot.Run(id); producer != nil && !found {
			a = f.queryNodes(ctx, producer)
			found = len(a.gaps)+len(a.errs) > 0
		}
	}
	return found
}

// queryNodes queries all nodes that have outputs of the run, and caches the responses. If one fails, it adds those with only copies.
func (f *GapFinder) queryNodes(ctx context.Context, r *state.Run) *gapReports {
	if a := f.runs[r]; a != nil {
		return a
	}
	a := &gapReports{gaps: map[uint32]map[execution]Gap{}, errs: map[uint32]error{}}
	if f.runs == nil {
		f.runs = map[*state.Run]*gapReports{}
	}
	f.runs[r] = a
	nodes, others := map[uint32]struct{}{}, map[uint32]struct{}{}
	for _, c := range r.NodeCounts() {
		if c.Committed > 0 {
			nodes[c.Node] = struct{}{}
		} else if c.Copies > 0 {
			others[c.Node] = struct{}{}
		}
	}
	if r.Reduce.Done {
		nodes[r.Reduce.Node] = struct{}{}
	}
	if f.queryEach(ctx, r.ID, nodes, a); len(a.errs) > 0 {
		if r.Reduce.Done && r.Reduce.Copy != 0 {
			others[r.Reduce.Copy] = struct{}{}
		}
		f.queryEach(ctx, r.ID, others, a)
	}
	return a
}

func (f *GapFinder) queryEach(ctx context.Context, run sheaf.RunID, nodes map[uint32]struct{}, a *gapReports) {
	var g errgroup.Group
	g.SetLimit(maxGapQueries)
	for number := range nodes {
		g.Go(func() error {
			found, leftFiles, err := f.queryNode(ctx, number, run)
			if status.Code(err) == codes.DeadlineExceeded {
				f.silent.Store(number, err)
			}
			a.mu.Lock()
			defer a.mu.Unlock()
			a.leftFiles = a.leftFiles || leftFiles
			if len(found) > 0 {
				a.gaps[number] = found
			}
			if err != nil {
				a.errs[number] = err
			}
			return nil
		})
	}
	_ = g.Wait() // errors are recorded by node
}

func (f *GapFinder) queryNode(ctx context.Context, number uint32, run sheaf.RunID) (found map[execution]Gap, leftFiles bool, err error) {
	n := f.Snapshot.NodeByNumber(number)
	if n == nil || n.Status == sheaf.NodeDown {
		return nil, false, fmt.Errorf("the node that keeps records of run %s is gone", run)
	}
	if err, ok := f.silent.Load(number); ok {
		return nil, false, err.(error)
	}
	conn, err := f.Node(n.ID)
	if err != nil {
		return nil, false, err
	}
	ctx, cancel := context.WithTimeout(ctx, gapQueryTimeout)
	defer cancel()
	stream, err := conn.ReadGaps(ctx, &wire.ReadGapsRequest{Run: string(run)})
	if err != nil {
		return nil, false, fmt.Errorf("query node %s: %w", n.ID, err)
	}
	found = map[execution]Gap{}
	for {
		m, err := stream.Recv()
		switch {
		case errors.Is(err, io.EOF):
			return found, leftFiles, nil
		case err != nil:
			return nil, false, fmt.Errorf("query node %s: %w", n.ID, err)
		case len(m.Partition) != len(m.Attempt) || len(m.Partition) != len(m.Stdout) || len(m.Partition) != len(m.Stderr):
			return nil, false, fmt.Errorf("query node %s: its response has columns of different lengths", n.ID)
		}
		leftFiles = leftFiles || m.LeftFiles
		for i, p := range m.Partition {
			found[execution{p, m.Attempt[i]}] = Gap{int64(m.Stdout[i]), int64(m.Stderr[i])}
		}
	}
}
