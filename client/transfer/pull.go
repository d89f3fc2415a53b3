package transfer

import (
	"bufio"
	"context"
	"errors"
	"io"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// The reply to a pull is one stream of bytes. Each attempt has the length of a wire.ReadRecordsReply that describes it, that message, and
// its data as in a push. A description without an outcome has no data: the node lacks that attempt. A length of 0 ends the stream.

// A batch ends with the first attempt after one of these limits. The sender decides, so that no byte travels in vain.
const (
	batchTime  = 2 * time.Second
	batchBytes = 256 << 20
)

// Describe returns the message about a record, without its manifest and logs.
func Describe(rec store.Record) *wire.ReadRecordsReply {
	return &wire.ReadRecordsReply{
		Partition: uint32(rec.Partition), Attempt: rec.Attempt, ExitCode: rec.ExitCode, Generation: rec.Generation,
		Outcome: uint32(rec.Outcome), Failure: uint32(rec.Failure), StartedMs: rec.Started.UnixMilli(),
		DurationMs: uint32(rec.Duration.Milliseconds()), CpuMs: uint32(rec.CPU.Milliseconds()), PeakMemory: uint64(rec.PeakMemory),
		Message: rec.Message, Executor: rec.Executor, StdoutMissing: rec.Stdout.Dropped, StderrMissing: rec.Stderr.Dropped,
	}
}

// describedRecord is the inverse of [Describe].
func describedRecord(m *wire.ReadRecordsReply, w item) store.Record {
	return store.Record{
		Partition: w.key.Partition, Attempt: w.key.Attempt, Generation: m.GetGeneration(),
		Outcome: sheaf.Outcome(m.GetOutcome()), Failure: sheaf.FailureKind(m.GetFailure()), ExitCode: m.GetExitCode(),
		Started: time.UnixMilli(m.GetStartedMs()), Duration: time.Duration(m.GetDurationMs()) * time.Millisecond,
		CPU: time.Duration(m.GetCpuMs()) * time.Millisecond, PeakMemory: int64(m.GetPeakMemory()), Message: m.GetMessage(),
		Executor: m.GetExecutor(), Trace: m.GetTrace(), Digest: w.digest,
	}
}

// Supply writes the reply to a pull, whose outputs are even. It calls missing for each attempt that is gone or damaged here. If that shows
// only after some of its data, the error has the code DataLoss.
func Supply(ctx context.Context, st *store.Run, req *wire.PullRequest, to io.Writer, missing func(store.Key, string)) error {
	var sent int64
	w := pushWriter{verifies: true, Writer: bufio.NewWriterSize(writerFunc(func(b []byte) (int, error) {
		sent += int64(len(b))
		return to.Write(b)
	}), bufferSize)}
	began := time.Now()
	for rec, err := range st.Records(Spans(req.Outputs)) {
		k := store.Key{Partition: rec.Partition, Attempt: rec.Attempt}
		if reason := store.MissingReason(err); reason != "" {
			missing(k, reason)
			w.writeMessage(&wire.ReadRecordsReply{Partition: uint32(k.Partition), Attempt: k.Attempt})
			continue
		}
		if err != nil {
			return err
		}
		if req.WithoutFiles.Contains(uint32(k.Partition), k.Attempt) {
			rec.Manifest = nil
		}
		if err := w.supply(ctx, st, rec); err != nil {
			return w.abort(st, k, err, missing)
		}
		if sent >= batchBytes || time.Since(began) >= batchTime {
			break
		}
	}
	w.writeNumber(0)
	return w.Flush()
}

func (w pushWriter) writeMessage(m *wire.ReadRecordsReply) {
	encoded, _ := proto.Marshal(m) // its strings have passed through messages before
	w.writeBytes(encoded)
}

func (w pushWriter) supply(ctx context.Context, st *store.Run, rec store.Record) (err error) {
	k, m := store.Key{Partition: rec.Partition, Attempt: rec.Attempt}, Describe(rec)
	if m.Trace, err = st.Trace(k); err != nil {
		return err
	}
	if len(rec.Manifest) > 0 {
		m.PlacedAt = st.PlacedAt(k)
	}
	w.writeMessage(m)
	return w.writeData(ctx, st, rec, m.PlacedAt != "")
}

// abort returns the error for an attempt that could not be written. The attempts before it still arrive.
func (w pushWriter) abort(st *store.Run, k store.Key, cause error, missing func(store.Key, string)) error {
	defer func() { _ = w.Flush() }() // the receiver may have stopped at the damage
	switch {
	case st.PlacedAt(k) != "": // its command has taken the files meanwhile
		return cause
	case errors.Is(cause, errDamaged):
		missing(k, "a file of its output is damaged")
	case store.MissingReason(cause) != "":
		missing(k, "a file or a log of it is gone or damaged")
	}
	return status.Error(codes.DataLoss, cause.Error())
}

// pull copies attempts in one stream. It returns those that it has stored, also with an error.
func (t *Transfer) pull(ctx context.Context, st *store.Run, peer wire.NodesClient, list []item) (stored []item, err error) {
	req := &wire.PullRequest{Outputs: &wire.Executions{Run: t.Fetch.Outputs.Run}, WithoutFiles: &wire.Executions{}}
	for _, w := range list {
		req.Outputs.Add(w.key.Partition, w.key.Attempt)
		if w.digest == ([32]byte{}) {
			req.WithoutFiles.Add(w.key.Partition, w.key.Attempt)
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := peer.Pull(ctx, req)
	if err != nil {
		return nil, err
	}
	r := &Receiver{Bucket: t.Fetch.GetBucket(), run: st, Admit: func(_ store.Record, bytes int64, _ bool) error {
		return t.admit(bytes)
	}}
	r.in = bufio.NewReader(wire.NewDataReader(func() ([]byte, error) {
		piece, err := stream.Recv()
		if errors.Is(err, io.EOF) { // the format says where the data ends
			err = sheaf.Unavailable.New("the copy ended early")
		}
		if err != nil {
			return nil, err
		}
		return piece.GetData(), t.received(len(piece.GetData()))
	}))
	for _, w := range list {
		m, err := r.description()
		if err == nil && m == nil {
			break
		}
		if err == nil && (int(m.Partition) != w.key.Partition || m.Attempt != w.key.Attempt) {
			return stored, errors.New("the node sends other attempts than those requested")
		}
		if err == nil && m.Outcome != 0 {
			r.placedAt = m.PlacedAt
			err = r.store(describedRecord(m, w), true, true)
		}
		if err == nil && m.Outcome != 0 {
			stored = append(stored, w)
			continue
		}
		if err == nil || isUnreadable(err) {
			t.reply.Unreadable.Add(w.key.Partition, w.key.Attempt)
		}
		if err != nil {
			return stored, err
		}
	}
	return stored, nil
}

// description reads that of the next attempt, or returns nil at the end.
func (r *Receiver) description() (*wire.ReadRecordsReply, error) {
	n, err := r.number("its record", wire.MaxMessage)
	if err != nil || n == 0 {
		return nil, err
	}
	encoded, m := make([]byte, n), new(wire.ReadRecordsReply)
	if _, err := io.ReadFull(r.in, encoded); err != nil {
		return nil, err
	}
	return m, proto.Unmarshal(encoded, m)
}

// isUnreadable reports whether an error is the fault of the data on the other node.
func isUnreadable(err error) bool {
	code, class := status.Code(err), sheaf.ClassOf(err)
	return code == codes.DataLoss || code == codes.NotFound || class == sheaf.Invalid || class == sheaf.TooLarge
}
