package rpc

import (
	"context"

	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/internal/datatoken"
	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// reads reports whether a node may read a run's result as an input. It may if it executes partitions of an active run
// that reads the result, or if it has a token that this leader issued for a preview.
func (h *Hub) reads(ctx context.Context, snap *state.Snapshot, reader *state.Node, r *state.Run) bool {
	if reader == nil {
		return false
	}
	if token := datatoken.Shown(ctx); token != nil {
		keys := &datatoken.Keys{}
		keys.Learn(h.tokens.Public(), h.NowMs())
		c, err := keys.Check(token)
		if err == nil && c.Holder == string(reader.ID) && datatoken.Allows(c, r.ID, nil) == nil {
			return true
		}
	}
	return snap.MayRead(reader.Number, r.ID)
}

// sendResult sends the location of a run's merged manifest, if it is complete.
func (h *Hub) sendResult(st grpc.ServerStreamingServer[wire.Outputs], snap *state.Snapshot, reader *state.Node, r *state.Run) error {
	if !r.Complete() {
		return sheaf.Unavailable.Errorf("run %s has no complete result: it is %s", r.ID, r.Status)
	}
	if lost := snap.ManifestLoss(r); lost != nil && snap.NodeByNumber(r.Result.Node) == nil { // a reader waits for a node that is down
		return sheaf.NotFound.New(lost.Msg + "; " + lost.Hint) // clients report only the message
	}
	return st.Send(h.sealed(snap, reader, r))
}

// sealed returns the location of a run's merged manifest.
func (h *Hub) sealed(snap *state.Snapshot, reader *state.Node, r *state.Run) *wire.Outputs {
	out := &wire.Outputs{SealedAttempt: r.Result.Attempt, SealedDigest: r.Result.Digest[:]}
	if n := snap.NodeByNumber(r.Result.Node); n != nil {
		out.SealedNode = string(n.ID)
	}
	if reader != nil {
		out.Token = h.token(&reader.Node, r.ID, nil)
	}
	return out
}

// unchanged returns the location of an earlier run's result that is identical to the one to be merged.
func (h *Hub) unchanged(snap *state.Snapshot, reader *state.Node, r *state.Run) *wire.Outputs {
	out := h.sealed(snap, reader, r)
	out.Unchanged, out.Files, out.Bytes = string(r.ID), r.Result.Files, r.Result.Bytes
	return out
}

// Grant returns a token that allows a node to read the result of a run, for the preview of a job with that input.
func (h *Hub) Grant(reader *sheaf.Node, run sheaf.RunID) []byte { return h.token(reader, run, nil) }
