package httpapi

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"time"

	"github.com/sheaf-run/agent/internal/checkout"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// checkoutPartition has a node send the inputs, the files and the command of a partition.
func (a *API) checkoutPartition(w http.ResponseWriter, r *http.Request, in *struct {
	RunRead
	N string `path:"n" maxLength:"12"`
},
) error {
	snap, run, _, err := a.lookup(r.Context(), in.ReadParams, in.RunParams)
	if err != nil {
		return err
	}
	n, err := parsePartition(run, in.N)
	if err != nil {
		return err
	}
	if err := mayCheckOut(r.Context(), run, n); err != nil {
		return err
	}
	p := snap.Partition(run, n)
	node, conn, err := a.checkoutNode(snap, run, p)
	if err != nil {
		return err
	}
	described := snap.Node(p.Node)
	if described == nil || described.Remote != "" {
		described = node
	}
	partition := checkout.Request{Run: run.ID, Job: run.ResolvedJob(), Submitted: time.UnixMilli(run.SubmittedMs + 1),
		Digest: run.Image, Partitions: run.Counts().Total, Partition: n, Attempt: max(p.Attempt, 1), Node: described.Node}
	req := &wire.CheckoutRequest{}
	if req.PartitionJson, err = json.Marshal(partition); err != nil {
		return err
	}
	if req.Chunks, err = a.Server.ShardChunks(r.Context(), run, n); err != nil {
		return err
	}
	for _, producer := range state.Granted(run.Job, run.Reads) {
		grant, err := a.Server.Grant(node.ID, producer)
		if err != nil {
			return err
		}
		req.Reads, req.Grants = append(req.Reads, string(producer)), append(req.Grants, grant)
	}
	stream, err := conn.Checkout(r.Context(), req)
	if err != nil {
		return nodeError(node.ID, err)
	}
	first, err := stream.Recv()
	if err != nil {
		return nodeError(node.ID, err)
	}
	w.Header().Set("Content-Type", "application/x-tar")
	if _, err := w.Write(first.GetData()); err != nil {
		panic(http.ErrAbortHandler)
	}
	if err := copyStream(w, node.ID, stream.Recv, (*wire.ResultPiece).GetData); err != nil {
		panic(http.ErrAbortHandler) // the data already sent cannot be retracted
	}
	return nil
}

// mayCheckOut rejects partitions that cannot be checked out, and callers who may not read their inputs or variables. A node reads inputs
// with its own permissions, so the caller must be able to get them anyway: by submitting a job that copies them to its output.
func mayCheckOut(ctx context.Context, run *state.Run, n int) error {
	job := run.Job
	if x := accessFrom(ctx); (len(job.Inputs) > 0 || job.Task.Driver == "wasm") && !aclFrom(ctx).Allows(SubmitJobs, job.Namespace) {
		return (&caller{acl: x.acl, anonymous: x.anonymous}).missingCapabilityError(SubmitJobs, job.Namespace)
	}
	if err := checkPrivate(ctx, job); err != nil {
		return err
	}
	switch {
	case run.IsReduce(n):
		return sheaf.Unsupported.New("a reduce cannot be checked out").WithHint("check out one of the run's other partitions")
	case job.Meta[checkout.TemporaryPiecesMeta] != "":
		return sheaf.Unsupported.New("the pieces of -pipe and -records were removed with their run").
			WithHint("repeat the command with -dry-run: it prints a command for each piece")
	case run.Share != nil:
		return sheaf.Unsupported.New("this region runs only a share of the run").WithHint("send the request to the run's home region")
	case slices.ContainsFunc(job.Inputs, func(in sheaf.Input) bool { return in.Region != "" }):
		return sheaf.Unsupported.New("the run has inputs that must not leave their region")
	case !slices.Contains([]string{"exec", "containerd", "wasm"}, job.Task.Driver):
		return sheaf.Unsupported.Errorf("tasks of driver %q have no command line", job.Task.Driver)
	}
	return nil
}

// checkoutNode returns the node that ran a partition if it is ready, or else another one that can read the inputs.
func (a *API) checkoutNode(snap *state.Snapshot, run *state.Run, p sheaf.Partition) (*state.Node, wire.NodesClient, error) {
	if node := snap.Node(p.Node); node != nil && node.Status == sheaf.NodeReady && node.Remote == "" {
		if conn, err := a.Server.Node(node.ID); err == nil {
			return node, conn, nil
		}
	}
	id, err := a.Server.FindReader(run.Job)
	if err != nil {
		return nil, nil, err
	}
	node := a.Server.Snapshot().Node(id)
	if node == nil {
		return nil, nil, sheaf.Unavailable.Errorf("node %s has left", id)
	}
	conn, err := a.Server.Node(id)
	return node, conn, err
}
