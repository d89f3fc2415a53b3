package transfer

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"time"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// maxPushedManifest limits a pushed manifest. That of an attempt with the maximum number of files is smaller.
const maxPushedManifest = wire.MaxManifest / 4

// Receiver stores one push. Its sender is trusted only with the content of its own results.
type Receiver struct {
	Results *wire.Results // they have passed Check
	Limit   int64         // bytes of the files of each attempt; 0 for none
	Bucket  *wire.Bucket  // of the run, from the leader; nil if it has none
	// IsDelivered says that the run's command fetches the outputs.
	IsDelivered bool
	// Admit, if set, is called before the files of an attempt are stored, with their size. isFirst is false if earlier results wait for
	// the end of the push.
	Admit func(rec store.Record, bytes int64, isFirst bool) error
	// Next returns the next message, or io.EOF.
	Next func() (*wire.PushRequest, error)

	in     *bufio.Reader
	run    *store.Run
	traced *wire.PushRequest // the last message with a trace
	// placedAt is where the command has put the files of the next attempt, which do not follow then.
	placedAt string
}

// Keys returns the attempts of the push.
func (r *Receiver) Keys() []store.Key {
	keys := make([]store.Key, len(r.Results.Partition))
	for i := range keys {
		keys[i] = resultKey(r.Results, i)
	}
	return keys
}

// Receive stores results in order, up to the first error. The caller holds their locks. written has an element for each result that is
// durable: false if the store had it already. An error of the class Invalid or TooLarge is the fault of the next result.
func (r *Receiver) Receive(to *store.Store) (written []bool, err error) {
	if r.run, err = to.Run(sheaf.RunID(r.Results.Run)); err != nil {
		return nil, err
	}
	r.in = bufio.NewReader(wire.NewDataReader(func() ([]byte, error) {
		m, err := r.Next()
		if errors.Is(err, io.EOF) { // the format says where the data ends
			err = sheaf.Unavailable.New("the push ended early")
		}
		if len(m.GetTrace()) > 0 {
			r.traced = m
		}
		return m.GetData(), err
	}))
	keys := r.Keys()
	for i, k := range keys {
		var wrote bool
		if wrote, err = r.attempt(i); err != nil {
			err = fmt.Errorf("partition %d, attempt %d: %w", k.Partition, k.Attempt, err)
			break
		}
		written = append(written, wrote)
	}
	if len(written) == 0 {
		return nil, err
	}
	if err := to.Sync(); err != nil {
		return nil, err
	}
	// After a restart the executor pushes again what has no verdict.
	if err := r.run.Ack(keys[:len(written)]); err != nil {
		return nil, err
	}
	return written, err
}

// attempt stores result i, or skips its data if it is here already.
func (r *Receiver) attempt(i int) (written bool, err error) {
	x, k := r.Results, resultKey(r.Results, i)
	rec := store.Record{
		Partition: k.Partition, Attempt: k.Attempt, Generation: x.Generation, Outcome: sheaf.Outcome(x.Outcome[i]),
		Failure: sheaf.FailureKind(x.Failure[i]), ExitCode: x.ExitCode[i], Started: time.UnixMilli(x.StartedMs[i]),
		Duration: time.Duration(x.DurationMs[i]) * time.Millisecond, CPU: time.Duration(x.CpuMs[i]) * time.Millisecond,
		PeakMemory: int64(x.PeakMemoryKib[i]) << 10, Digest: [32]byte(x.Digest[32*i:]), Executor: x.Node,
	}
	for _, t := range x.Text {
		if int(t.Item) == i {
			rec.Message = t.Message
		}
	}
	old, err := r.run.Record(k.Partition, k.Attempt)
	recorded := err == nil
	if recorded && !old.SameExecution(rec) {
		return false, sheaf.Invalid.New("this node has another output of that attempt")
	}
	written = !recorded || !r.run.HasFiles(old, io.Discard)
	if _, err := r.in.Peek(1); err != nil { // the trace comes in a message before the data
		return false, err
	}
	if int(r.traced.GetTracedResult()) == i {
		rec.Trace = r.traced.GetTrace()
	}
	return written, r.store(rec, written, !recorded)
}

// store reads the data of an attempt. It stores the files of its output with write, and everything else too with isNew.
func (r *Receiver) store(rec store.Record, write, isNew bool) (err error) {
	k := store.Key{Partition: rec.Partition, Attempt: rec.Attempt}
	var logs *store.Logs
	defer func() {
		if err != nil && logs != nil {
			logs.Discard()
		}
		if err != nil && write {
			err = errors.Join(err, r.run.DeleteOutput(k))
		}
	}()
	if rec.Manifest, err = r.outputs(rec, write, isNew); err != nil {
		return err
	}
	if isNew {
		if logs, err = r.run.NewLogs(k); err != nil {
			return err
		}
	}
	for _, stderr := range []bool{false, true} {
		if err := r.log(logs, stderr); err != nil {
			return err
		}
	}
	switch {
	case !write:
		return nil
	case r.Results == nil: // a pull
		return r.run.Replace(rec, logs)
	}
	return r.run.Append(rec, logs)
}

// outputs reads the files of an attempt, and returns its manifest. It stores its outputs with write, and its failed ones with keepFailed.
func (r *Receiver) outputs(rec store.Record, write, keepFailed bool) ([]byte, error) {
	k, digest := store.Key{Partition: rec.Partition, Attempt: rec.Attempt}, rec.Digest
	_, failed, err := r.manifest()
	if err == nil {
		err = r.files(k, failed, keepFailed)
	}
	if err == nil && keepFailed && len(failed.Files) > 0 {
		err = r.run.KeepFailed(k, failed)
	}
	if err != nil {
		return nil, err
	}
	encoded, m, err := r.manifest()
	if err != nil {
		return nil, err
	}
	hasNoOutput := len(encoded) == 0 && digest == [32]byte{}
	if got := output.Digest(encoded); got != digest && !hasNoOutput {
		return nil, sheaf.Invalid.Errorf("its manifest has the digest %x, not %x", got, digest)
	}
	if err := acceptObjects(r.run, r.Bucket, m); err != nil {
		return nil, err
	}
	if r.placedAt != "" {
		return encoded, r.run.MarkPlaced([]store.Key{k}, r.placedAt)
	}
	if write && r.Admit != nil {
		if err := r.Admit(rec, sheaf.StoredBytes(m.Files), r.Results != nil && k == resultKey(r.Results, 0)); err != nil {
			return nil, err
		}
	}
	return encoded, r.files(k, m, write)
}

// number reads a number of at most limit.
func (r *Receiver) number(what string, limit int64) (int64, error) {
	n, err := binary.ReadUvarint(r.in)
	if err == nil && n > uint64(limit) {
		err = sheaf.TooLarge.Errorf("%s has %d bytes", what, n).WithLimitf("%d bytes", limit)
	}
	return int64(n), err
}

func (r *Receiver) manifest() ([]byte, output.Manifest, error) {
	n, err := r.number("its manifest", maxPushedManifest)
	if err != nil || n == 0 {
		return nil, output.Manifest{}, err
	}
	var b bytes.Buffer // grows only as the bytes arrive
	if _, err := io.CopyN(&b, r.in, n); err != nil {
		return nil, output.Manifest{}, err
	}
	m, err := output.Decode(b.Bytes())
	if err != nil {
		return nil, m, sheaf.Invalid.New("its manifest cannot be read").WithCause(err)
	}
	left := int64(math.MaxInt64 - 1)
	if r.Limit > 0 {
		left = r.Limit + output.MaxHoles
	}
	for _, f := range m.Files {
		left -= f.Size
		if f.Size < 0 || left < 0 {
			return nil, m, sheaf.TooLarge.New("its files are larger than the task's disk").WithLimit(sheaf.Size(r.Limit).String())
		}
	}
	return b.Bytes(), m, nil
}

// files reads the files of a manifest, and stores them if write is set.
func (r *Receiver) files(k store.Key, m output.Manifest, write bool) (err error) {
	var roots outputRoots
	if write && len(m.Files) > 0 {
		if roots, err = createRoots(r.run, k, m.Files); err != nil {
			return err
		}
		defer roots.close()
	}
	for _, f := range m.Files {
		if write {
			err = writeFile(roots[f.Output], f, io.LimitReader(r.in, f.Size))
		} else if f.Link == "" && f.Object == nil {
			_, err = io.CopyN(io.Discard, r.in, f.Size)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// log reads a log, and stores it unless logs is nil. The store limits what it keeps.
func (r *Receiver) log(logs *store.Logs, stderr bool) error {
	to, kept := io.Discard, int64(store.MaxStdout)
	if logs != nil {
		to = writerFunc(func(b []byte) (int, error) { return logs.Write(stderr, b) })
	}
	buf := buffers.Get().(*[bufferSize]byte)
	defer buffers.Put(buf)
	left, err := r.number("its log", math.MaxInt64)
	for err == nil && left > 0 {
		var gap, n int64
		if gap, err = r.number("a gap in its log", left); err != nil {
			return err
		}
		if n, err = r.number("its log", min(left-gap, kept)); err != nil {
			return err
		}
		if gap+n == 0 {
			return sheaf.Invalid.New("its log has an empty piece")
		}
		if logs != nil {
			if err := logs.Skip(stderr, gap, min(left-gap, kept)); err != nil {
				return err
			}
		}
		left -= gap + n
		kept -= n
		_, err = io.CopyBuffer(to, io.LimitReader(r.in, n), buf[:])
	}
	return err
}

type writerFunc func([]byte) (int, error)

// Write implements io.Writer.
func (f writerFunc) Write(b []byte) (int, error) { return f(b) }
