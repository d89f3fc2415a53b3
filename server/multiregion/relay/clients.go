package relay

import (
	"context"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/network/pki"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// Clients lets clients of this region read outputs that are stored in other regions, for the merge or the reduce of a run.
type Clients struct {
	wire.UnimplementedRelaysServer
	Snapshot func() *state.Snapshot
	// Region connects to the outputs of another region.
	Region func(region string) (wire.NodesClient, error)
}

// ReadRecords implements wire.RelaysServer.
func (c *Clients) ReadRecords(req *wire.RelayedRecords, st grpc.ServerStreamingServer[wire.ReadRecordsReply]) error {
	if err := authorizeRead(st.Context(), c.Snapshot(), req.GetRequest().GetRun()); err != nil {
		return err
	}
	return proxyStream(sheaf.RegionNode(req.Region), st,
		func(conn wire.NodesClient) (grpc.ServerStreamingClient[wire.ReadRecordsReply], error) {
			return conn.ReadRecords(st.Context(), req.Request)
		}, c.connect)
}

// ReadFile implements wire.RelaysServer.
func (c *Clients) ReadFile(req *wire.RelayedFile, st grpc.ServerStreamingServer[wire.FilePiece]) error {
	if err := authorizeRead(st.Context(), c.Snapshot(), req.GetRequest().GetRun()); err != nil {
		return err
	}
	return proxyStream(sheaf.RegionNode(req.Region), st, func(conn wire.NodesClient) (grpc.ServerStreamingClient[wire.FilePiece], error) {
		return conn.ReadFile(st.Context(), req.Request)
	}, c.connect)
}

func (c *Clients) connect(id sheaf.NodeID) (wire.NodesClient, error) {
	region, _ := sheaf.RegionOfNode(id)
	return c.Region(region)
}

// authorizeRead rejects a client unless it merges or reduces the run, or executes a run that reads its result. The same goes for the
// runs that reuse its outputs.
func authorizeRead(ctx context.Context, snap *state.Snapshot, run string) error {
	caller, secured := wire.PeerIdentity(ctx)
	if !secured || caller.Role == pki.Server {
		return nil
	}
	hasOutputs := func(r *state.Run) bool {
		return r != nil && (r.ID == sheaf.RunID(run) || slices.Contains(r.Reuse.Producers, sheaf.RunID(run)))
	}
	for _, n := range snap.NodesNamed(caller.Name) {
		for r := range snap.LiveRuns() {
			merges := r.Merge.Active && r.Merge.Node == n.Number || r.Reduce.Active && r.Reduce.Node == n.Number
			reads := slices.ContainsFunc(r.Reads, func(id sheaf.RunID) bool { return hasOutputs(snap.Run(id)) })
			if merges && hasOutputs(r) || reads && snap.AssignedOn(r, n.Number) > 0 {
				return nil
			}
		}
	}
	return status.Errorf(codes.PermissionDenied, "%s does not merge run %s", caller, run)
}
