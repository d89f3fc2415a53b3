package outputs

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// traceQueryTimeout is how long a node may take to read its traces and compare their files.
const traceQueryTimeout = 5 * time.Minute

// CheckTraces has the nodes compare their files with the traces of some runs of one task. It returns the first difference or "", and
// the runs among them in which a task had no trace. It leaves out other regions, and nodes that do not respond to the finder: their
// outputs are not reused.
//
// What a transient client has traced is compared by a transient client of the same host. If there is none, the node that keeps the
// outputs compares it: that is right for a shared file system, whose nodes may start only when there is work.
func (f *GapFinder) CheckTraces(ctx context.Context, all []*state.Run) (difference string, untraced []*state.Run) {
	if len(all) == 0 || all[0].Job.Task.Driver != "exec" {
		return "", nil
	}
	job, borrowed := traceJob(all[0].Job), f.transientNodes(all[0].Job.Namespace)
	hosts := slices.Sorted(maps.Keys(borrowed))
	requests := map[uint32]*wire.CheckTracesRequest{}
	for _, run := range all {
		for number, skip := range f.comparers(ctx, run) {
			if requests[number] == nil {
				requests[number] = &wire.CheckTracesRequest{JobJson: job, Hosts: hosts}
			}
			req := requests[number]
			req.Runs, req.Skip = append(req.Runs, string(run.ID)), append(req.Skip, skip)
		}
	}
	replies := f.checkNodes(ctx, requests)
	replies = append(replies, f.checkNodes(ctx, forwardTraces(replies, borrowed, job))...)
	for _, reply := range replies {
		if reply.DistrustGaps(&all[0].Job.Task); reply.Difference != "" {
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

// transientNodes returns the numbers of the connected transient nodes that serve a namespace, by their hosts.
func (f *GapFinder) transientNodes(namespace string) map[string]uint32 {
	nodes := map[string]uint32{}
	for n := range f.Snapshot.Nodes() {
		host := n.Attributes["hostname"]
		if n.Transient == nil || host == "" || !slices.Contains(n.Transient.Namespaces, namespace) {
			continue
		}
		if _, err := f.Node(n.ID); err == nil {
			nodes[host] = n.Number
		}
	}
	return nodes
}

// forwardTraces returns the requests that have the nodes of hosts compare the traces that were returned.
func forwardTraces(replies []*wire.CheckTracesReply, hosts map[string]uint32, job []byte) map[uint32]*wire.CheckTracesRequest {
	requests := map[uint32]*wire.CheckTracesRequest{}
	for _, reply := range replies {
		for _, returned := range reply.Returned {
			number, wasAsked := hosts[returned.Host]
			if !wasAsked {
				continue
			}
			if requests[number] == nil {
				requests[number] = &wire.CheckTracesRequest{JobJson: job}
			}
			requests[number].Traces = append(requests[number].Traces, returned.Trace)
		}
	}
	return requests
}

// checkNodes sends requests to the nodes with those numbers, and returns the replies in their order.
func (f *GapFinder) checkNodes(ctx context.Context, requests map[uint32]*wire.CheckTracesRequest) []*wire.CheckTracesReply {
	replies := make([]*wire.CheckTracesReply, len(requests))
	var g errgroup.Group
	g.SetLimit(maxGapQueries)
	for i, number := range slices.Sorted(maps.Keys(requests)) {
		g.Go(func() error {
			replies[i] = f.checkNode(ctx, f.Snapshot.NodeByNumber(number), requests[number])
			return nil
		})
	}
	_ = g.Wait() // an error is a difference
	return replies
}

// CheckRegion has another region check its shares of some runs. A region that cannot do so reports a difference.
func (f *GapFinder) CheckRegion(ctx context.Context, region string, runs []*state.Run) *wire.CheckTracesReply {
	req := &wire.CheckTracesRequest{}
	for _, r := range runs {
		req.Runs = append(req.Runs, string(r.ID))
	}
	err := f.queryNodes(ctx, runs[0]).errs[f.Snapshot.Node(sheaf.RegionNode(region)).Number] // with a shorter timeout than the check's
	var reply *wire.CheckTracesReply
	if err == nil {
		reply, err = f.requestCheck(ctx, sheaf.RegionNode(region), req)
	}
	if err != nil {
		return &wire.CheckTracesReply{Difference: "it cannot check its outputs: " + status.Convert(err).Message()}
	}
	reply.DistrustGaps(&runs[0].Job.Task)
	return reply
}

// comparers returns the nodes of this region that compare the traces of a run, by their numbers, and the copies that each leaves out. Of
// two holders that respond, the one that has run the task has the files to compare with.
func (f *GapFinder) comparers(ctx context.Context, run *state.Run) map[uint32]*wire.Executions {
	errs, skips, isAsked := f.queryNodes(ctx, run).errs, map[uint32]*wire.Executions{}, map[uint32]bool{}
	hasCopies := false
	for _, c := range run.NodeCounts() {
		skips[c.Node], hasCopies = &wire.Executions{Run: string(run.ID)}, hasCopies || c.Copies > 0
		isAsked[c.Node] = c.Committed > 0
	}
	for h := range run.Holdings(table.Search{SkipsSucceeded: !hasCopies, Match: func(h table.Holders) bool { return h.Copy != 0 }}) {
		if h.Partition == state.MergedManifest || run.IsReduce(h.Partition) {
			continue
		}
		holders := h.Holders()
		node := cmp.Or(holders.RanOn(), holders.Node)
		if n := f.Snapshot.NodeByNumber(node); errs[node] != nil || n == nil || n.Status != sheaf.NodeReady {
			node = holders.Other(node)
		}
		attempt, _ := h.Content()
		isAsked[node] = true
		skips[holders.Other(node)].Add(h.Partition, attempt)
	}
	maps.DeleteFunc(skips, func(number uint32, _ *wire.Executions) bool {
		n := f.Snapshot.NodeByNumber(number)
		return !isAsked[number] || errs[number] != nil || n == nil || n.Status == sheaf.NodeDown || n.Remote != ""
	})
	return skips
}

// traceJob returns the part of a job that a node needs to compare its traces.
func traceJob(job *sheaf.Job) []byte {
	task := sheaf.Task{Driver: job.Task.Driver, Config: job.Task.Config, Env: job.Task.Env}
	data, _ := json.Marshal(sheaf.Job{Namespace: job.Namespace, Task: task}) // it came from JSON
	return data
}

func (f *GapFinder) requestCheck(ctx context.Context, node sheaf.NodeID, req *wire.CheckTracesRequest) (*wire.CheckTracesReply, error) {
	ctx, cancel := context.WithTimeout(ctx, traceQueryTimeout)
	defer cancel()
	conn, err := f.Node(node)
	if err != nil {
		return nil, err
	}
	return conn.CheckTraces(ctx, req)
}

func (f *GapFinder) checkNode(ctx context.Context, n *state.Node, req *wire.CheckTracesRequest) *wire.CheckTracesReply {
	reply, err := f.requestCheck(ctx, n.ID, req)
	if err != nil {
		message := status.Convert(err).Message()
		return &wire.CheckTracesReply{Difference: fmt.Sprintf("node %s cannot compare its files: %s", n.Name, message)}
	}
	return reply
}
