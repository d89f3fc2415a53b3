package outputs

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// traceQueryTimeout is how long a node may take to read its traces and compare their files.
const traceQueryTimeout = 5 * time.Minute

// CheckTraces has the nodes compare their files with the traces of a run, and of the runs whose outputs it reuses. It returns the first
// difference or "", and the runs among them in which a task had no trace. It leaves out nodes that do not respond to the finder: their
// outputs are not reused.
func (f *GapFinder) CheckTraces(ctx context.Context, r *state.Run) (difference string, untraced []*state.Run) {
	if r.Job.Task.Driver != "exec" {
		return "", nil
	}
	runs := f.runsByNode(ctx, r)
	nodes := slices.Sorted(maps.Keys(runs))
	replies := make([]*wire.CheckTracesReply, len(nodes))
	job := traceJob(r.Job)
	var g errgroup.Group
	g.SetLimit(maxGapQueries)
	for i, number := range nodes {
		g.Go(func() error {
			replies[i] = f.checkNode(ctx, f.Snapshot.NodeByNumber(number), &wire.CheckTracesRequest{Runs: runs[number], JobJson: job})
			return nil
		})
	}
	_ = g.Wait() // an error is a difference
	for _, reply := range replies {
		if reply.Difference != "" {
			return reply.Difference, nil
		}
		for _, id := range reply.Untraced {
			if run := f.Snapshot.Run(sheaf.RunID(id)); run != nil {
				untraced = append(untraced, run)
			}
		}
	}
	return "", untraced
}

// runsByNode returns a run and its producers, by the numbers of the nodes that keep their records and respond.
func (f *GapFinder) runsByNode(ctx context.Context, r *state.Run) map[uint32][]string {
	runs := map[uint32][]string{}
	for _, id := range append([]sheaf.RunID{r.ID}, r.Reuse.Producers...) {
		run := f.Snapshot.Run(id)
		if run == nil {
			continue
		}
		errs := f.queryNodes(ctx, run).errs
		for _, c := range run.NodeCounts() {
			if c.Committed > 0 && errs[c.Node] == nil {
				runs[c.Node] = append(runs[c.Node], string(id))
			}
		}
	}
	return runs
}

// traceJob returns the part of a job that a node needs to compare its traces.
func traceJob(job *sheaf.Job) []byte {
	task := sheaf.Task{Driver: job.Task.Driver, Config: job.Task.Config, Env: job.Task.Env}
	data, _ := json.Marshal(sheaf.Job{Namespace: job.Namespace, Task: task}) // it came from JSON
	return data
}

func (f *GapFinder) checkNode(ctx context.Context, n *state.Node, req *wire.CheckTracesRequest) (reply *wire.CheckTracesReply) {
	ctx, cancel := context.WithTimeout(ctx, traceQueryTimeout)
	defer cancel()
	conn, err := f.Node(n.ID)
	if err == nil {
		reply, err = conn.CheckTraces(ctx, req)
	}
	switch {
	case status.Code(err) == codes.Unimplemented:
		return &wire.CheckTracesReply{Untraced: req.Runs}
	case err != nil:
		message := status.Convert(err).Message()
		return &wire.CheckTracesReply{Difference: fmt.Sprintf("node %s cannot compare its files: %s", n.Name, message)}
	}
	return reply
}
