package serve

import (
	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// maxGapsPerMessage bounds the executions in one message: some 50 KB.
const maxGapsPerMessage = 4096

// ReadGaps implements the service.
func (n *Nodes) ReadGaps(req *wire.ReadGapsRequest, stream grpc.ServerStreamingServer[wire.Gaps]) error {
	ctx, s, done, err := n.enterFromServer(stream.Context())
	if err != nil {
		return err
	}
	defer done()
	st, err := s.run(sheaf.RunID(req.GetRun()))
	if err != nil {
		return toStatus(err)
	}
	m := &wire.Gaps{LeftFiles: st.HasLeftovers()}
	for rec, err := range st.Gaps() {
		if err == nil {
			err = ctx.Err()
		}
		if err != nil {
			return toStatus(err)
		}
		m.Partition = append(m.Partition, uint32(rec.Partition))
		m.Attempt = append(m.Attempt, rec.Attempt)
		m.Stdout = append(m.Stdout, uint64(rec.Stdout.Dropped))
		m.Stderr = append(m.Stderr, uint64(rec.Stderr.Dropped))
		if len(m.Partition) >= maxGapsPerMessage {
			if err := stream.Send(m); err != nil {
				return err
			}
			m = &wire.Gaps{}
		}
	}
	if len(m.Partition) == 0 && !m.LeftFiles {
		return nil
	}
	return stream.Send(m)
}
