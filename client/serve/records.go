package serve

import (
	"bytes"
	"errors"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/client/transfer"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxManifest bounds a manifest in one message, for callers of older versions: some 60,000 files.
	maxManifest = wire.MaxMessage - (64 << 10)
	// manifestPiece is the size of each piece of a longer manifest, in bytes.
	manifestPiece = 1 << 20
)

// ReadRecords implements the service.
func (n *Nodes) ReadRecords(req *wire.ReadRecordsRequest, stream grpc.ServerStreamingServer[wire.ReadRecordsReply]) error {
	ctx, s, done, err := n.gate.enter(stream.Context())
	if err != nil {
		return err
	}
	defer done()
	if len(req.First) != len(req.Count) || len(req.First) != len(req.Attempt) {
		return status.Error(codes.InvalidArgument, "the ranges' columns have different lengths")
	}
	run := sheaf.RunID(req.GetRun())
	if err := s.authorize(stream.Context(), run, &wire.Executions{First: req.First, Count: req.Count, Attempt: req.Attempt}); err != nil {
		return toStatus(err)
	}
	st, err := s.run(run)
	if err != nil {
		return toStatus(err)
	}
	spans := make([]store.Span, len(req.First))
	for i := range spans {
		if uint64(req.First[i])+uint64(req.Count[i]) > sheaf.MaxPartitions {
			return status.Error(codes.InvalidArgument, "a range goes beyond the largest partition")
		}
		spans[i] = store.Span{First: int(req.First[i]), Count: int(req.Count[i]), Attempt: req.Attempt[i]}
	}
	for rec, err := range st.Records(spans) {
		if err != nil {
			if reason := store.MissingReason(err); reason != "" {
				s.ReportMissing(run, rec.Partition, rec.Attempt, reason)
			}
			return toStatus(err)
		}
		if ctx.Err() != nil {
			return toStatus(ctx.Err())
		}
		if err := sendRecord(stream, req, st, rec); err != nil {
			s.reportDamagedLog(run, rec.Partition, rec.Attempt, err)
			return err
		}
	}
	return nil
}

type recordStream = grpc.ServerStreamingServer[wire.ReadRecordsReply]

// sendRecord sends a record with its manifest and, if they are requested, its logs and its trace.
func sendRecord(stream recordStream, req *wire.ReadRecordsRequest, st *store.Run, rec store.Record) (err error) {
	if len(rec.Manifest) > maxManifest && !req.GetPieces() {
		return status.Errorf(codes.OutOfRange,
			"the manifest of partition %d has %d bytes, more than one message holds; update the agent that asks for it",
			rec.Partition, len(rec.Manifest))
	}
	m := transfer.Describe(rec)
	m.ManifestJson = rec.Manifest
	if req.GetLogs() && len(rec.Manifest) > 0 { // as for a drain
		m.PlacedAt = st.PlacedAt(store.Key{Partition: rec.Partition, Attempt: rec.Attempt})
	}
	if req.GetLogs() && req.GetPieces() { // a whole manifest may leave no space for the trace
		if m.Trace, err = st.Trace(store.Key{Partition: rec.Partition, Attempt: rec.Attempt}); err != nil {
			return toStatus(err)
		}
	}
	if req.GetPieces() {
		if m, err = sendManifest(stream, rec.Manifest, m); err != nil {
			return err
		}
	}
	logs := logSender{stream: stream, store: st, next: m, limit: int(req.GetLogLimit())}
	if req.GetLogs() && rec.Stdout.Size > 0 {
		if err := logs.add(false); err != nil {
			return err
		}
	}
	if req.GetLogs() && rec.Stderr.Size > 0 {
		if err := logs.add(true); err != nil {
			return err
		}
	}
	return stream.Send(logs.next)
}

// sendManifest sends all pieces of a manifest except the last, and returns the message with the last one. m
// is the first message.
func sendManifest(stream recordStream, manifest []byte, m *wire.ReadRecordsReply) (*wire.ReadRecordsReply, error) {
	for len(manifest) > manifestPiece {
		end := bytes.LastIndexByte(manifest[:manifestPiece], '\n') + 1 // a line is far shorter
		m.ManifestJson, m.ManifestMore = manifest[:end], true
		if err := stream.Send(m); err != nil {
			return nil, err
		}
		m = continuation(m)
		manifest = manifest[end:]
	}
	m.ManifestJson = manifest
	return m, nil
}

// continuation returns an empty message for the same record.
func continuation(m *wire.ReadRecordsReply) *wire.ReadRecordsReply {
	return &wire.ReadRecordsReply{Partition: m.Partition, Attempt: m.Attempt, ExitCode: m.ExitCode}
}

// logSender sends the logs of a record. Each message has one piece, and all but the last have More set.
type logSender struct {
	stream recordStream
	store  *store.Run
	next   *wire.ReadRecordsReply // not sent yet
	size   int                    // of the pieces so far
	limit  int                    // 0 for none
}

// add sends a log, except for its last piece.
func (s *logSender) add(stderr bool) error {
	l, err := s.store.OpenLog(s.stream.Context(), int(s.next.Partition), s.next.Attempt, stderr, false)
	if err != nil {
		return toStatus(err)
	}
	defer func() { _ = l.Close() }() // only read
	for {
		p, err := l.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return toStatus(err)
		}
		if s.limit > 0 && s.size >= s.limit {
			s.next.Cut = true
			return nil
		}
		if len(s.next.Stdout)+len(s.next.Stderr) > 0 {
			s.next.More = true
			if err := s.stream.Send(s.next); err != nil {
				return err
			}
			s.next = continuation(s.next)
		}
		data := append(gapMarker(p), p.Data...)
		s.size += len(data)
		if stderr {
			s.next.Stderr = data
		} else {
			s.next.Stdout = data
		}
	}
}

// gapMarker returns the text that replaces bytes dropped by rotation.
func gapMarker(p store.Piece) []byte {
	if p.Dropped == 0 {
		return nil
	}
	return []byte("\n[… " + sheaf.Size(p.Dropped).String() + " were dropped here …]\n")
}
