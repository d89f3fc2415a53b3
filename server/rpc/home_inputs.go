package rpc

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// The uploads and results that a share reads are at its home. One node of the region, the keeper, fetches them for all others, so that
// they cross the link once. Servers only pass them on.

// readingShare returns the share for which the reader wants an upload or a result of another region, or nil.
func (o *outputStream) readingShare() *state.Run {
	if o.run != nil || o.reader == nil || o.snap.MayReadUpload(o.reader.Number, o.req.Run) {
		return nil
	}
	return o.snap.ShareReading(o.reader.Number, o.req.Run)
}

// sendKeeper tells the reader where to request the data of a share's home.
func (o *outputStream) sendKeeper(ctx context.Context, share *state.Run) error {
	if err := authorizeReader(ctx, o.snap, o.reader.ID); err != nil {
		return err
	}
	keeper := o.hub.keeper(o.snap, share.Job.Namespace)
	if keeper == nil && o.reader.Transient == nil { // it may be draining
		keeper = o.reader
	}
	if keeper == nil {
		return sheaf.Unavailable.Errorf("no lasting client of this version can fetch data from region %s", share.Share.Home)
	}
	claims := o.hub.claims(&o.reader.Node, sheaf.RunID(o.req.Run), nil)
	claims.Namespace = share.Job.Namespace
	return o.send(&wire.Outputs{Share: string(share.ID), Keeper: string(keeper.ID), Token: o.hub.tokens.Sign(claims)})
}

// keeper returns the keeper of a namespace, or nil. It stays the same from run to run, so that it still has what has not changed.
func (h *Hub) keeper(snap *state.Snapshot, namespace string) (best *state.Node) {
	var bestRank [sha256.Size]byte
	for _, n := range h.Holders(snap) {
		rank := sha256.Sum256([]byte(namespace + "/" + string(n.ID)))
		if h.Connected(n.ID) && bytes.Compare(rank[:], bestRank[:]) > 0 {
			best, bestRank = n, rank
		}
	}
	return best
}

// ReadFromHome passes the request of a keeper on to the home of a share.
func (s *Service) ReadFromHome(req *wire.HomeInput, st grpc.ServerStreamingServer[wire.FilePiece]) error {
	return toStatus(s.readFromHome(req, st), st.SetTrailer)
}

func (s *Service) readFromHome(req *wire.HomeInput, st grpc.ServerStreamingServer[wire.FilePiece]) error {
	h, err := s.leaderHub()
	if err != nil {
		return err
	}
	snap := h.Snapshot()
	if err := authorizeNode(st.Context(), snap, sheaf.NodeID(req.Keeper)); err != nil {
		return err
	}
	share, caller := snap.Run(sheaf.RunID(req.Run)), snap.Node(sheaf.NodeID(req.Keeper))
	switch {
	case caller == nil || share == nil || h.Federation == "" || !share.ReadsFromHome(req.Source):
		return sheaf.Denied.Errorf("no share %.64q reads %.128q", req.Run, req.Source)
	case snap.AssignedOn(share, caller.Number) == 0 && h.keeper(snap, share.Job.Namespace) != caller:
		return sheaf.Unavailable.Errorf("node %s no longer fetches data for this region", caller.Name)
	}
	conn, err := h.ConnectRegion(share.Share.Home)
	if err != nil {
		return sheaf.Unavailable.Errorf("region %s cannot be reached", share.Share.Home).WithCause(err)
	}
	req.Run, req.Created, req.Keeper, req.Whole = string(share.HomeRun()), share.Share.Created, "", nil
	from, err := wire.NewRegionsClient(conn).ReadFromHome(st.Context(), req)
	for err == nil {
		var piece *wire.FilePiece
		if piece, err = from.Recv(); err == nil {
			err = st.Send(piece)
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return status.Errorf(wire.PassedOn(err), "region %s: %s", share.Share.Home, status.Convert(err).Message())
}
