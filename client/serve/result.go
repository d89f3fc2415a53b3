package serve

import (
	"io"
	"os"

	"google.golang.org/grpc"

	"encoding/hex"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// ReadResult implements the service.
func (n *Nodes) ReadResult(req *wire.ReadResultRequest, stream grpc.ServerStreamingServer[wire.ResultPiece]) error {
	_, s, done, err := n.gate.enter(stream.Context())
	if err != nil {
		return err
	}
	defer done()
	// The manifest lists the files of every output, so a token for one output, issued for moving it, is enough.
	if err := s.authorize(stream.Context(), sheaf.RunID(req.GetRun()), &wire.Executions{}); err != nil {
		return toStatus(err)
	}
	st, err := s.run(sheaf.RunID(req.GetRun()))
	if err != nil {
		return toStatus(err)
	}
	f, err := st.OpenMerged(req.GetMergeAttempt())
	if err != nil {
		if sheaf.ClassOf(err) == sheaf.NotFound {
			s.ReportMissingResult(sheaf.RunID(req.GetRun()), req.GetMergeAttempt(), nil)
		}
		return toStatus(err)
	}
	defer f.Close()
	lines, err := selectLines(f, req.GetPaths())
	if err != nil {
		return toStatus(err)
	}
	send := func(b []byte) error { return stream.Send(&wire.ResultPiece{Data: b}) }
	if req.GetPaths() != nil || len(req.GetDigest()) == 0 {
		return copyPieces(lines, send)
	}
	if err = copyVerified(lines, hex.EncodeToString(req.Digest), send); errors.Is(err, errDiffers) {
		s.ReportMissingResult(sheaf.RunID(req.GetRun()), req.GetMergeAttempt(), req.Digest)
		return status.Errorf(codes.DataLoss, "the merged manifest of run %s is corrupt", req.GetRun())
	}
	return err
}

// selectLines returns a part of a merged manifest, or all of it without paths.
func selectLines(manifest *os.File, paths *wire.ResultPaths) (io.Reader, error) {
	if paths == nil {
		return manifest, nil
	}
	st, err := manifest.Stat()
	if err != nil {
		return nil, err
	}
	return output.Section(manifest, st.Size(), paths.GetOutput(), string(paths.GetFrom()), string(paths.GetBefore()))
}
