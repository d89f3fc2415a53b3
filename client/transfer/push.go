package transfer

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"crypto/sha256"
	"encoding/hex"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// The data of a push is one stream of bytes, so that a small file costs no message of its own. Numbers are unsigned varints. Each result
// has:
//
//	files   of the kept output of a failed attempt
//	files   of its output or checkpoint
//	log     stdout
//	log     stderr
//
//	files = the length of a manifest, the manifest, and the content of each of its files
//	log   = its size with gaps, and up to that size: the length of a gap, the length of the data behind it, the data

// stallTimeout ends a push during which the holder neither reads nor replies. It is long enough to sync some gigabytes.
const stallTimeout = 2 * time.Minute

// Size returns how many bytes a push of an attempt has, roughly.
func Size(st *store.Run, k store.Key) int64 {
	rec, _ := st.Record(k.Partition, k.Attempt) // the push reports errors
	m, _ := output.Decode(rec.Manifest)
	return sheaf.StoredBytes(m.Files) + rec.Stdout.Size - rec.Stdout.Dropped + rec.Stderr.Size - rec.Stderr.Dropped
}

// Push sends results with their files and logs to a holder, and returns its reply. ctx carries the data token.
func Push(ctx context.Context, holder wire.NodesClient, st *store.Run, results *wire.Results) (*wire.PushReply, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stall := time.AfterFunc(stallTimeout, func() { cancel(sheaf.TimedOut.Errorf("it has not responded for %v", stallTimeout)) })
	defer stall.Stop()
	stream, err := holder.Push(ctx)
	if err != nil {
		return nil, err
	}
	sender := &pushSender{stream: stream, stall: stall}
	sent, readErr := sendResults(ctx, sender, st, results)
	reply, err := stream.CloseAndRecv() // after an error of the stream, the reply or its status has the reason
	if err != nil {
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	stoppedAtUnreadable := readErr != nil && len(reply.GetAnswers().GetVerdict()) == sent
	if stoppedAtUnreadable {
		reply.Error, reply.Invalid = readErr.Error(), true
	}
	return reply, nil
}

// sendResults returns how many results it has sent, and why it could not read the next one. Errors of the stream stay in sender.
func sendResults(ctx context.Context, sender *pushSender, st *store.Run, results *wire.Results) (sent int, readErr error) {
	sender.send(&wire.PushRequest{Run: results.Run, Results: results})
	w := pushWriter{Writer: bufio.NewWriterSize(sender, bufferSize), sender: sender}
	for ; sent < len(results.Partition); sent++ {
		readErr = w.writeResult(ctx, st, resultKey(results, sent), sent)
		if readErr != nil {
			break
		}
	}
	if w.Flush() != nil || sender.err != nil {
		return sent, nil
	}
	return sent, readErr
}

func resultKey(results *wire.Results, i int) store.Key {
	return store.Key{Partition: int(results.Partition[i]), Attempt: results.Attempt[i]}
}

// pushSender sends the messages of a push, until the first error.
type pushSender struct {
	stream wire.Nodes_PushClient
	stall  *time.Timer
	err    error
}

func (s *pushSender) send(req *wire.PushRequest) {
	if s.err == nil {
		s.err = s.stream.Send(req)
		s.stall.Reset(stallTimeout)
	}
}

// Write sends data.
func (s *pushSender) Write(b []byte) (int, error) {
	for data := range slices.Chunk(b, bufferSize) {
		s.send(&wire.PushRequest{Data: slices.Clone(data)})
	}
	return len(b), s.err
}

// pushWriter encodes the data of a push. Errors of its Writer persist, so not every write is checked.
type pushWriter struct {
	*bufio.Writer
	sender   *pushSender // nil for a pull
	verifies bool        // it hashes the files, so that a damaged one is known to be damaged here
}

func (w pushWriter) writeNumber(n int64) {
	_, _ = w.Write(binary.AppendUvarint(w.AvailableBuffer(), uint64(n)))
}

func (w pushWriter) writeBytes(b []byte) {
	w.writeNumber(int64(len(b)))
	_, _ = w.Write(b)
}

// writeResult writes the result with this index in the push. Its trace precedes its data, in a message of its own.
func (w pushWriter) writeResult(ctx context.Context, st *store.Run, k store.Key, index int) error {
	rec, err := st.Record(k.Partition, k.Attempt)
	if err != nil {
		return err
	}
	trace, err := st.Trace(k)
	if err != nil {
		return err
	}
	if len(trace) > 0 {
		_ = w.Flush() // the sender keeps the error
		w.sender.send(&wire.PushRequest{Trace: trace, TracedResult: uint32(index)})
	}
	return w.writeData(ctx, st, rec, false)
}

// writeData writes the files and logs of a record. Of an output that is placed, it writes only the manifest.
func (w pushWriter) writeData(ctx context.Context, st *store.Run, rec store.Record, isPlaced bool) (err error) {
	k := store.Key{Partition: rec.Partition, Attempt: rec.Attempt}
	var failed []byte
	if rec.Outcome != sheaf.OutcomeSucceeded {
		failed, err = st.FailedManifest(k)
		if err != nil && sheaf.ClassOf(err) != sheaf.NotFound { // few jobs keep it
			return err
		}
	}
	if err := w.writeFiles(st, k, failed); err != nil {
		return err
	}
	if isPlaced {
		w.writeBytes(rec.Manifest)
	} else if err := w.writeFiles(st, k, rec.Manifest); err != nil {
		return err
	}
	if err := w.writeLog(ctx, st, k, false, rec.Stdout.Size); err != nil {
		return err
	}
	return w.writeLog(ctx, st, k, true, rec.Stderr.Size)
}

func (w pushWriter) writeFiles(st *store.Run, k store.Key, manifest []byte) error {
	m, err := output.Decode(manifest)
	if err != nil {
		return err
	}
	w.writeBytes(manifest)
	for _, f := range m.Files {
		if f.Link != "" || f.Size == 0 || f.Object != nil {
			continue
		}
		from, _, err := st.OpenWithSize(k, f.Output, f.Path)
		if err != nil {
			return err
		}
		if err = errors.Join(w.writeContent(from, f), from.Close()); err != nil {
			return fmt.Errorf("send file %q of output %q: %w", output.Clip(f.Path), f.Output, err)
		}
	}
	return nil
}

// errDamaged is the error about a file that differs from its manifest.
var errDamaged = errors.New("it is damaged")

func (w pushWriter) writeContent(from io.Reader, f sheaf.File) error {
	if !w.verifies {
		_, err := io.CopyN(w, from, f.Size)
		return err
	}
	sum := sha256.New()
	_, err := io.CopyN(w, io.TeeReader(from, sum), f.Size)
	if errors.Is(err, io.EOF) || err == nil && hex.EncodeToString(sum.Sum(nil)) != f.SHA256 {
		return errDamaged
	}
	return err
}

func (w pushWriter) writeLog(ctx context.Context, st *store.Run, k store.Key, stderr bool, size int64) error {
	w.writeNumber(size)
	if size == 0 {
		return nil
	}
	l, err := st.OpenLog(ctx, k.Partition, k.Attempt, stderr, false)
	if err != nil {
		return err
	}
	defer func() { _ = l.Close() }()
	// A piece is written after the next one was read: the reader reports a wrong checksum only at the end.
	var pending store.Piece
	var offset int64
	for {
		next, err := l.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		if err := w.writePiece(pending); err != nil {
			return err
		}
		pending = store.Piece{Dropped: next.Offset - offset, Data: append(pending.Data[:0], next.Data...)}
		offset = next.Offset + int64(len(next.Data))
	}
	if err := w.writePiece(pending); err != nil {
		return err
	}
	return w.writePiece(store.Piece{Dropped: size - offset}) // the gap at the end
}

// writePiece writes a gap and the data behind it, unless both are empty.
func (w pushWriter) writePiece(p store.Piece) error {
	if p.Dropped <= 0 && len(p.Data) == 0 {
		return nil
	}
	w.writeNumber(p.Dropped)
	w.writeNumber(int64(len(p.Data)))
	_, err := w.Write(p.Data)
	return err
}
