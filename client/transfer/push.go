package transfer

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/wire"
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
	return m.Bytes + rec.Stdout.Size - rec.Stdout.Dropped + rec.Stderr.Size - rec.Stderr.Dropped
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
	sendErr := stream.Send(&wire.PushRequest{Run: results.Run, Results: results})
	w := pushWriter{bufio.NewWriterSize(writerFunc(func(b []byte) (int, error) {
		for data := range slices.Chunk(b, bufferSize) {
			if sendErr == nil {
				sendErr = stream.Send(&wire.PushRequest{Data: slices.Clone(data)})
				stall.Reset(stallTimeout)
			}
		}
		return len(b), sendErr
	}), bufferSize)}
	var readErr error
	sent := 0
	for ; sent < len(results.Partition); sent++ {
		var rec store.Record
		k := resultKey(results, sent)
		if rec, readErr = st.Record(k.Partition, k.Attempt); readErr != nil {
			break
		}
		if rec.Trace, readErr = st.Trace(k); readErr != nil {
			break
		}
		if len(rec.Trace) > 0 && w.Flush() == nil {
			sendErr = stream.Send(&wire.PushRequest{Trace: rec.Trace, TracedResult: uint32(sent)})
		}
		if readErr = w.attempt(ctx, st, k, rec); readErr != nil {
			break
		}
	}
	_ = w.Flush() // after an error of the stream, the reply or its status has the reason
	reply, err := stream.CloseAndRecv()
	if err != nil {
		if cause := context.Cause(ctx); cause != nil {
			err = cause
		}
		return nil, err
	}
	if readErr != nil && sendErr == nil && len(reply.GetAnswers().GetVerdict()) == sent {
		reply.Error, reply.Invalid = readErr.Error(), true
	}
	return reply, nil
}

func resultKey(results *wire.Results, i int) store.Key {
	return store.Key{Partition: int(results.Partition[i]), Attempt: results.Attempt[i]}
}

type writerFunc func([]byte) (int, error)

// Write implements io.Writer.
func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

// pushWriter writes the data of a push. Errors of its Writer persist, so not every write is checked.
type pushWriter struct{ *bufio.Writer }

func (w pushWriter) number(n int64) {
	_, _ = w.Write(binary.AppendUvarint(w.AvailableBuffer(), uint64(n)))
}

func (w pushWriter) attempt(ctx context.Context, st *store.Run, k store.Key, rec store.Record) error {
	var failed []byte
	if rec.Outcome != sheaf.OutcomeSucceeded {
		failed, _ = st.FailedManifest(k) // few jobs keep it
	}
	for _, manifest := range [][]byte{failed, rec.Manifest} {
		if err := w.files(st, k, manifest); err != nil {
			return err
		}
	}
	if err := w.log(ctx, st, k, false, rec.Stdout.Size); err != nil {
		return err
	}
	return w.log(ctx, st, k, true, rec.Stderr.Size)
}

func (w pushWriter) files(st *store.Run, k store.Key, manifest []byte) error {
	m, err := output.Decode(manifest)
	if err != nil {
		return err
	}
	w.number(int64(len(manifest)))
	_, _ = w.Write(manifest)
	for _, f := range m.Files {
		if f.Link != "" || f.Size == 0 {
			continue
		}
		from, _, err := st.OpenWithSize(k, f.Output, f.Path)
		if err != nil {
			return err
		}
		_, err = io.CopyN(w, from, f.Size)
		if err = errors.Join(err, from.Close()); err != nil {
			return fmt.Errorf("read file %q of output %q: %w", output.Clip(f.Path), f.Output, err)
		}
	}
	return nil
}

func (w pushWriter) log(ctx context.Context, st *store.Run, k store.Key, stderr bool, size int64) error {
	w.number(size)
	if size == 0 {
		return nil
	}
	l, err := st.OpenLog(ctx, k.Partition, k.Attempt, stderr, false)
	if err != nil {
		return err
	}
	defer func() { _ = l.Close() }()
	// A piece is written after the next one was read: the reader reports a wrong checksum only at the end.
	var last store.Piece
	for offset := int64(0); ; {
		p, err := l.Next()
		if errors.Is(err, io.EOF) {
			p.Offset = size
		} else if err != nil {
			return err
		}
		if last.Dropped > 0 || len(last.Data) > 0 {
			w.number(last.Dropped)
			w.number(int64(len(last.Data)))
			if _, err := w.Write(last.Data); err != nil {
				return err
			}
		}
		last = store.Piece{Dropped: p.Offset - offset, Data: append(last.Data[:0], p.Data...)}
		offset = p.Offset + int64(len(p.Data))
		if err != nil && last.Dropped <= 0 {
			return nil
		}
	}
}
