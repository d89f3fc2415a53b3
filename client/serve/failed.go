package serve

import (
	"bytes"

	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// ReadFailed implements the service.
func (n *Nodes) ReadFailed(req *wire.ReadFailedRequest, stream grpc.ServerStreamingServer[wire.FailedOutput]) error {
	ctx, s, done, err := n.enterFromServer(stream.Context())
	if err != nil {
		return err
	}
	defer done()
	st, err := s.run(sheaf.RunID(req.GetRun()))
	if err != nil {
		return toStatus(err)
	}
	keys, err := st.Failed()
	if err != nil {
		return toStatus(err)
	}
	wanted := func(partition int) bool {
		for i, first := range req.GetFirst() {
			if i < len(req.GetCount()) && partition >= int(first) && partition-int(first) < int(req.Count[i]) {
				return true
			}
		}
		return false
	}
	for _, k := range keys {
		if ctx.Err() != nil {
			return toStatus(ctx.Err())
		}
		if !wanted(k.Partition) {
			continue
		}
		rest, err := st.FailedManifest(k)
		if sheaf.ClassOf(err) == sheaf.NotFound {
			continue // it has expired
		}
		if err != nil {
			return toStatus(err)
		}
		for len(rest) > 0 {
			end := len(rest)
			if end > manifestPiece {
				end = bytes.LastIndexByte(rest[:manifestPiece], '\n') + 1 // a line is shorter
			}
			m := &wire.FailedOutput{Partition: uint32(k.Partition), Attempt: k.Attempt, ManifestJson: rest[:end]}
			if err := stream.Send(m); err != nil {
				return err
			}
			rest = rest[end:]
		}
	}
	return nil
}
