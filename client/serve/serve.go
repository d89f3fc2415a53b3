// Package serve is the service that a client offers to servers and to other clients: logs, records and files
// of local executions, merged manifests, and previews of splits. It changes the durable store only by adding
// packs of uploads.
package serve

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"os"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/client/transfer"
	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/internal/datatoken"
	"github.com/sheaf-run/agent/internal/pki"
	"github.com/sheaf-run/agent/internal/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// pieceLen bounds the data of one message.
const pieceLen = 64 << 10

// Nodes is the service. Its zero value returns Unavailable; it works from [Nodes.Open] to [Nodes.Close].
type Nodes struct {
	wire.UnimplementedNodesServer
	gate gate
}

// Source is the data behind a Nodes.
type Source struct {
	Store   *store.Store
	Sources source.Config
	Dir     string // the client's
	TempDir string
	// Follow makes the logs of a running local execution readable, even if it has not printed yet. It reports
	// whether there is such an execution; attempt 0 is any.
	Follow func(ctx context.Context, run sheaf.RunID, partition, attempt uint32) bool
	// Keys check the data tokens of other clients.
	Keys *datatoken.Keys
	// Hold stores a push, and returns the verdicts on its results.
	Hold func(context.Context, *transfer.Receiver) (*wire.PushReply, error)
	// ReportMissing reports that an attempt's record or files are missing or corrupt.
	ReportMissing func(run sheaf.RunID, partition int, attempt uint32, reason string)
	// ReportMissingResult reports that the merged manifest of an attempt is missing.
	ReportMissingResult func(run sheaf.RunID, attempt uint32)
	// FreeSpace returns how many bytes of uploads the store can take.
	FreeSpace func() (int64, error)

	manifests *manifestCache
}

// Open starts serving.
func (n *Nodes) Open(s Source) {
	s.manifests = &manifestCache{}
	n.gate.open(&s)
}

// Close cancels all calls and waits for them.
func (n *Nodes) Close() { n.gate.close() }

// ReadLog implements the service.
func (n *Nodes) ReadLog(req *wire.ReadLogRequest, stream grpc.ServerStreamingServer[wire.LogPiece]) error {
	ctx, s, done, err := n.gate.enter(stream.Context())
	if err != nil {
		return err
	}
	defer done()
	run := sheaf.RunID(req.GetRun())
	if err := s.serversOnly(stream.Context()); err != nil {
		return toStatus(err)
	}
	st, err := s.run(run)
	if err != nil {
		return toStatus(err)
	}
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

// ReadFile implements the service.
func (n *Nodes) ReadFile(req *wire.ReadFileRequest, stream grpc.ServerStreamingServer[wire.FilePiece]) error {
	_, s, done, err := n.gate.enter(stream.Context())
	if err != nil {
		return err
	}
	defer done()
	run := sheaf.RunID(req.GetRun())
	if err := s.authorize(stream.Context(), run,
		&wire.Executions{First: []uint32{req.GetPartition()}, Count: []uint32{1}, Attempt: []uint32{req.GetAttempt()}}); err != nil {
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
		// The run may have been deleted since its manifest was read: check again.
		if sheaf.ClassOf(err) == sheaf.NotFound && (&manifestCache{}).find(run, st, k, req.GetOutput(), string(req.GetPath())) != nil {
			s.ReportMissing(run, k.Partition, k.Attempt, "a file of its output is gone")
		}
		return toStatus(err)
	}
	defer f.Close()
	if listed != nil {
		head.Sha256 = listed.SHA256
	}
	sum := sha256.New()
	err = copyPieces(f, func(b []byte) error {
		sum.Write(b)
		p := head
		head = nil
		if p == nil {
			p = &wire.FilePiece{}
		}
		p.Data = b
		return stream.Send(p)
	})
	if err == nil && head != nil { // no bytes, but the header still has to be sent
		err = stream.Send(head)
	}
	if err != nil || !whole {
		return err
	}
	if listed != nil && listed.SHA256 != "" && listed.SHA256 != hex.EncodeToString(sum.Sum(nil)) {
		s.ReportMissing(run, k.Partition, k.Attempt, "a file of its output is damaged")
		return status.Errorf(codes.DataLoss, "file %q of output %q of %s is corrupt: it differs from the committed file",
			output.Clip(listed.Path), listed.Output, sheaf.NewExecutionID(run, k.Partition, k.Attempt))
	}
	return nil
}

// openPart opens the requested part of a file, and returns the size of the whole file.
func openPart(st *store.Run, k store.Key, req *wire.ReadFileRequest) (io.ReadCloser, *wire.FilePiece, error) {
	f, size, err := st.OpenWithSize(k, req.GetOutput(), string(req.GetPath()))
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

// serversOnly rejects clients: no token covers these calls.
func (s *Source) serversOnly(ctx context.Context) error {
	if id, authenticated := wire.PeerIdentity(ctx); authenticated && id.Role != pki.Server {
		return sheaf.Denied.Errorf("only servers may make this call, not %s", id)
	}
	return nil
}

// authorize returns an error if the caller of ctx may not read outputs of a run; nil outputs means the whole run. Servers may
// read everything; another client needs a token. Without TLS servers cannot be distinguished from others, so a token is checked
// only if there is one.
func (s *Source) authorize(ctx context.Context, run sheaf.RunID, outputs *wire.Executions) error {
	token := datatoken.FromContext(ctx)
	id, authenticated := wire.PeerIdentity(ctx)
	if token == nil && (!authenticated || id.Role == pki.Server) {
		return nil
	}
	c, err := s.Keys.Check(token)
	if err != nil {
		return err
	}
	if authenticated && id.Role != pki.Server && id.Name != c.HolderName {
		return sheaf.Denied.Errorf("the data token is for node %s, not for %s", c.HolderName, id)
	}
	return datatoken.Allows(c, run, outputs)
}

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
			s.ReportMissingResult(sheaf.RunID(req.GetRun()), req.GetMergeAttempt())
		}
		return toStatus(err)
	}
	defer f.Close()
	lines, err := selectLines(f, req.GetPaths())
	if err != nil {
		return toStatus(err)
	}
	return copyPieces(lines, func(b []byte) error { return stream.Send(&wire.ResultPiece{Data: b}) })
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

// run opens the store of a run. The name comes from outside.
func (s *Source) run(id sheaf.RunID) (*store.Run, error) {
	if err := sheaf.CheckName("run", string(id)); err != nil {
		return nil, err
	}
	return s.Store.Run(id)
}

// copyPieces sends all of r in pieces.
func copyPieces(r io.Reader, send func([]byte) error) error {
	buf := make([]byte, pieceLen)
	for {
		k, err := io.ReadFull(r, buf)
		if k > 0 {
			if err := send(buf[:k]); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return nil
		}
		if err != nil {
			return toStatus(err)
		}
	}
}

// grpcCodes maps error classes to gRPC codes.
var grpcCodes = map[sheaf.Class]codes.Code{
	sheaf.Invalid: codes.InvalidArgument, sheaf.NotFound: codes.NotFound, sheaf.Conflict: codes.Aborted,
	sheaf.Unavailable: codes.Unavailable, sheaf.Denied: codes.PermissionDenied, sheaf.TooLarge: codes.OutOfRange,
	sheaf.Unsupported: codes.Unimplemented, sheaf.TimedOut: codes.DeadlineExceeded,
}

func toStatus(err error) error {
	switch {
	case errors.Is(err, context.Canceled):
		return status.Error(codes.Canceled, err.Error())
	case errors.Is(err, context.DeadlineExceeded):
		return status.Error(codes.DeadlineExceeded, err.Error())
	}
	if _, ok := status.FromError(err); ok {
		return err
	}
	msg := err.Error()
	if e, ok := errors.AsType[*sheaf.Error](err); ok && e.Hint != "" {
		msg += "; " + e.Hint
	}
	code, ok := grpcCodes[sheaf.ClassOf(err)]
	if !ok {
		code = codes.Internal
	}
	return status.Error(code, msg)
}

// closeTimeout bounds the wait for cancelled calls.
const closeTimeout = 5 * time.Second
