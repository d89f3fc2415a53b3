package rpc

import (
	"context"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

// sendUpload serves ReadOutputs for the URL of an upload: the digests of its packs, or the locations of those that are not lost.
func (o *outputStream) sendUpload(ctx context.Context) error {
	url := o.req.Run
	if err := authorizeReader(ctx, o.snap, sheaf.NodeID(o.req.Node)); err != nil {
		return err
	}
	if o.reader == nil || !o.hasGrant(ctx, sheaf.RunID(url)) && !o.snap.MayReadUpload(o.reader.Number, url) {
		return sheaf.Denied.Errorf("node %s executes no run that reads %s", o.req.Node, url)
	}
	u := o.snap.Upload(url)
	if u == nil {
		return sheaf.NotFound.New("it has expired; " + sheaf.HintUploadAgain) // clients report only the message
	}
	if o.req.Result {
		return o.send(&wire.Outputs{Digest: u.Packs, Files: uint64(u.Indexes)})
	}
	o.batch, o.nodeIndex, o.runIndex = &wire.Outputs{}, map[uint32]uint32{}, map[*state.Run]uint32{}
	for i := int(o.req.From); i < min(u.Len(), int(o.req.From+min(o.req.Most, outputsPerMessage))); i++ {
		if r, n := o.snap.Pack(u.Namespace(), u.Pack(i)); r != nil {
			o.add(i, &state.Origin{Run: r, Row: table.Row{Attempt: 1, Node: n.Number}})
		}
	}
	return o.flush()
}
