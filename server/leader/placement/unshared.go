package placement

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/match"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// compareTimeout is how long a node may take to list its copy of a directory. Like one that is down, it does not count otherwise.
const compareTimeout = 10 * time.Minute

// Dialer connects to a node.
type Dialer func(sheaf.NodeID) (wire.NodesClient, error)

// CompareUnshared returns an error if the nodes that could split a run have different files at the same path. The run would succeed with
// those of one node.
func CompareUnshared(ctx context.Context, snap *state.Snapshot, r *state.Run, dial Dialer) error {
	job := r.LocalJob()
	if job.Split == nil || job.Split.Columns() != nil || job.Task.Workspace != nil {
		return nil
	}
	var nodes []*sheaf.Node
	for n := range snap.Nodes() {
		if n.Remote == "" {
			nodes = append(nodes, &n.Node)
		}
	}
	if nodes = match.ForJob(job).Feasible(nodes, snap.Level()); len(nodes) < 2 {
		return nil
	}
	for i, in := range match.Inputs(job) {
		if job.Inputs[i].Broadcast || job.Inputs[i].Latest || !slices.ContainsFunc(nodes, in.IsUnshared) {
			continue
		}
		req := &wire.SurveyRequest{JobJson: state.EncodeJob(job), Inputs: []string{job.Inputs[i].Name}, NamesAndSizes: true}
		difference := findDifference(ctx, nodes, req, dial)
		if difference != "" { // they may see one directory, in which a file has just arrived
			difference = findDifference(ctx, nodes, req, dial)
		}
		if difference != "" {
			return sheaf.Invalid.Errorf("nodes have different files at %s, and a split sees only those of one: %s; "+
				`choose a node with a constraint, run on each with type = "ops" and no split, `+
				"or set shared = true in their file_root if it is one directory", in.Path, difference)
		}
	}
	return ctx.Err()
}

// findDifference describes two nodes whose replies differ, or returns "".
func findDifference(ctx context.Context, nodes []*sheaf.Node, req *wire.SurveyRequest, dial Dialer) string {
	ctx, cancel := context.WithTimeout(ctx, compareTimeout)
	defer cancel()
	type listing struct{ digest, summary string }
	listings := make([]listing, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() {
			conn, err := dial(n.ID)
			if err != nil {
				return
			}
			switch reply, err := conn.Survey(ctx, req); {
			case status.Code(err) == codes.NotFound:
				listings[i] = listing{"", n.Name + " has no such directory"}
			case err == nil && len(reply.Digest) == 1 && len(reply.Matched) == 1:
				listings[i] = listing{string(reply.Digest[0]), fmt.Sprintf("%d match on %s", reply.Matched[0], n.Name)}
			}
		})
	}
	wg.Wait()
	listings = slices.DeleteFunc(listings, func(l listing) bool { return l.summary == "" })
	if i := slices.IndexFunc(listings, func(l listing) bool { return l.digest != listings[0].digest }); i >= 0 {
		return listings[0].summary + ", and " + listings[i].summary
	}
	return ""
}
