package serve

import (
	"cmp"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"errors"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/output/store"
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
	execution := &wire.Executions{First: []uint32{req.GetPartition()}, Count: []uint32{1}, Attempt: []uint32{req.GetAttempt()}}
	if err := s.authorize(stream.Context(), run, execution); err != nil {
		return toStatus(err)
	}
	st, err := s.run(run)
	if err != nil {
		return toStatus(err)
	}
	k := store.Key{Partition: int(req.GetPartition()), Attempt: req.GetAttempt()}
	whole := req.GetOffset() == 0 && req.GetLength() == 0 && req.GetSuffix() == 0
	var listed *sheaf.File
	if whole || req.GetDescribe() {
		listed = s.manifests.find(run, st, k, req.GetOutput(), string(req.GetPath()))
	}
	f, head, err := openPart(st, k, req)
	if err != nil {
		// A file is lost only if its manifest still exists. The cache is bypassed, because the run may have been deleted meanwhile.
		var uncached manifestCache
		if sheaf.ClassOf(err) == sheaf.NotFound && uncached.find(run, st, k, req.GetOutput(), string(req.GetPath())) != nil {
			s.ReportMissing(run, k.Partition, k.Attempt, "a file of its output is gone")
		}
		return toStatus(err)
	}
	defer f.Close()
	if listed != nil {
		head.Sha256 = listed.SHA256
	}
	send := func(b []byte) error {
		p := cmp.Or(head, &wire.FilePiece{}) // the first piece carries the header
		head = nil
		p.Data = b
		return stream.Send(p)
	}
	if whole && head.Sha256 != "" {
		err = copyVerified(f, head.Sha256, send)
	} else {
		err = copyPieces(f, send)
	}
	if errors.Is(err, errDiffers) {
		s.ReportMissing(run, k.Partition, k.Attempt, "a file of its output is damaged")
		return status.Errorf(codes.DataLoss, "file %q of output %q of %s is corrupt: it differs from the committed file",
			output.Clip(listed.Path), listed.Output, sheaf.NewExecutionID(run, k.Partition, k.Attempt))
	}
	if err == nil && head != nil { // no bytes, but the header still has to be sent
		err = stream.Send(head)
	}
	return err
}

// openPart opens the requested part of a file, and returns the size of the whole file.
func openPart(st *store.Run, k store.Key, req *wire.ReadFileRequest) (io.ReadCloser, *wire.FilePiece, error) {
	f, size, err := st.Open(k, req.GetOutput(), string(req.GetPath()))
	if err != nil {
		return nil, nil, err
	}
	offset, length := int64(min(req.GetOffset(), uint64(size))), int64(min(req.GetLength(), uint64(size)))
	if n := req.GetSuffix(); n > 0 {
		offset, length = size-int64(min(n, uint64(size))), 0
	}
	if _, err := f.Seek(offset, io.SeekStart); err != nil {
		_ = f.Close()
		return nil, nil, err
	}
	head := &wire.FilePiece{Size: uint64(size)}
	if req.GetLength() == 0 || req.GetSuffix() > 0 {
		return f, head, nil
	}
	return struct {
		io.Reader
		io.Closer
	}{io.LimitReader(f, length), f}, head, nil
}
