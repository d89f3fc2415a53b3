package serve

import (
	"errors"
	"io"

	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// ReadLog implements the service.
func (n *Nodes) ReadLog(req *wire.ReadLogRequest, stream grpc.ServerStreamingServer[wire.LogPiece]) (err error) {
	ctx, s, done, err := n.enterFromServer(stream.Context())
	if err != nil {
		return err
	}
	defer done()
	run := sheaf.RunID(req.GetRun())
	st, err := s.run(run)
	if err != nil {
		return toStatus(err)
	}
	defer func() { s.reportDamagedLog(run, int(req.GetPartition()), req.GetAttempt(), err) }()
	s.Follow(ctx, run, req.GetPartition(), req.GetAttempt())
	l, err := st.OpenLog(ctx, int(req.GetPartition()), req.GetAttempt(), req.GetStderr(), req.GetFollow())
	if err != nil {
		return toStatus(err)
	}
	defer func() { _ = l.Close() }()
	if req.GetTail() > 0 {
		if err := l.SeekLines(int(min(req.GetTail(), 1<<30))); err != nil {
			return toStatus(err)
		}
	} else {
		l.SeekTo(int64(req.GetOffset()))
	}
	offset := req.GetOffset()
	for {
		p, err := l.Next()
		if errors.Is(err, io.EOF) {
			running := s.Follow(ctx, run, req.GetPartition(), req.GetAttempt())
			return stream.Send(&wire.LogPiece{Offset: offset, Ended: !running})
		}
		if err != nil {
			return toStatus(err)
		}
		offset = uint64(p.Offset) + uint64(len(p.Data))
		if err := stream.Send(&wire.LogPiece{Offset: uint64(p.Offset), Data: p.Data, Dropped: uint64(p.Dropped)}); err != nil {
			return err
		}
	}
}
