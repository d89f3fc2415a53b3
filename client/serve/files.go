package serve

import (
	"cmp"

	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// ReadFile implements the service.
func (n *Nodes) ReadFile(req *wire.ReadFileRequest, stream grpc.ServerStreamingServer[wire.FilePiece]) error {
	_, s, done, err := n.gate.enter(stream.Context())
	if err != nil {
		return err
	}
	defer done()
	run := sheaf.RunID(req.GetRun())
	if err := sheaf.CheckName("run", string(run)); err != nil {
		return toStatus(err)
	}
	execution := &wire.Executions{First: []uint32{req.GetPartition()}, Count: []uint32{1}, Attempt: []uint32{req.GetAttempt()}}
	if err := s.authorize(stream.Context(), run, execution); err != nil {
		return toStatus(err)
	}
	f, err := s.Files.Open(req)
	if err != nil {
		return toStatus(err)
	}
	defer f.Close()
	head := &wire.FilePiece{Size: uint64(f.Size), Sha256: f.SHA256}
	err = copyPieces(f, func(b []byte) error {
		p := cmp.Or(head, &wire.FilePiece{}) // the first piece carries the header
		head = nil
		p.Data = b
		return stream.Send(p)
	})
	if err == nil && head != nil { // no bytes, but the header still has to be sent
		err = stream.Send(head)
	}
	return err
}
