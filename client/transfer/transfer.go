// Package transfer copies outputs, with their records and logs, between nodes: a [Transfer] pulls committed ones at the leader's request,
// and a transient client calls [Push] to hand new ones to a holder's [Receiver]. It checks everything against its digest, and reports only
// durable copies. The servers' log decides which nodes hold an output.
package transfer

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/network/datatoken"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// maxConcurrentFiles is how many files of one attempt are read concurrently: enough to hide a round trip.
	maxConcurrentFiles = 8
	// progressInterval is how often a transfer reports that bytes move.
	progressInterval = 2 * time.Second
	// pullTimeout ends a pull during which nothing moves.
	pullTimeout = 30 * time.Second
	// smallRoom is the room below which a disk is not worth another try with other outputs.
	smallRoom = 1 << 20
)

// errFull ends a transfer that would exceed its room.
var errFull = errors.New("is full")

// Transfer is one batch.
type Transfer struct {
	Fetch *wire.Fetch
	Store *store.Store
	Locks *Locks
	// Peer connects to the service of the node at an address.
	Peer func(address string) (wire.NodesClient, error)
	// Room is how many bytes may be stored, and Reclaim frees space for some of those.
	Room     int64
	Reclaim  func(bytes int64)
	Progress func(*wire.Fetched)

	reply           *wire.Fetched
	admitted        int64        // bytes of files
	bytes, verified atomic.Int64 // received, and read here
}

// Do copies the outputs. The reply lists the copies and the reason for each failure.
func (t *Transfer) Do(ctx context.Context) *wire.Fetched {
	f := t.Fetch
	t.reply = &wire.Fetched{Id: f.GetId(), Kept: &wire.Executions{Run: f.GetOutputs().GetRun()}, Unreadable: &wire.Executions{}}
	ctx, cancel := context.WithCancelCause(datatoken.NewContext(ctx, f.GetToken()))
	defer cancel(nil)
	go t.watch(ctx, cancel)
	switch err := t.do(ctx); {
	case errors.Is(err, errFull), errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		t.reply.Refusal, t.reply.Error = errFull.Error(), "its disk is full"
		t.reply.IsTooLarge = errors.Is(err, errFull) && t.Room-t.bytes.Load() > smallRoom
	case err != nil:
		t.reply.Error = sheaf.Shorten(cmp.Or(context.Cause(ctx), err).Error(), store.MaxMessage)
	}
	t.reply.Bytes = uint64(t.bytes.Load())
	return t.reply
}

// watch reports progress, and cancels a transfer without any.
func (t *Transfer) watch(ctx context.Context, cancel context.CancelCauseFunc) {
	tick := time.NewTicker(progressInterval)
	defer tick.Stop()
	for done, movedAt := int64(0), time.Now(); ; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if now := t.bytes.Load() + t.verified.Load(); now > done {
			done, movedAt = now, time.Now()
			t.Progress(&wire.Fetched{Id: t.Fetch.GetId(), IsProgress: true, Bytes: uint64(t.bytes.Load())})
		} else if time.Since(movedAt) >= pullTimeout {
			cancel(fmt.Errorf("nothing has arrived for %v", pullTimeout))
		}
	}
}

// admit is called before some bytes of files are stored.
func (t *Transfer) admit(bytes int64) error {
	if t.admitted += bytes; t.admitted >= t.Room {
		return errFull
	}
	t.Reclaim(bytes)
	return nil
}

// received counts bytes that have arrived. That bounds logs and manifests, whose size is not known before.
func (t *Transfer) received(bytes int) error {
	if t.bytes.Add(int64(bytes))-bufferSize > t.Room {
		return errFull
	}
	return nil
}

func (t *Transfer) do(ctx context.Context) error {
	run := sheaf.RunID(t.Fetch.GetOutputs().GetRun())
	st, err := t.Store.Run(run)
	if err != nil {
		return err
	}
	peer, err := t.Peer(t.Fetch.GetAddress())
	if err != nil {
		return err
	}
	if t.Fetch.GetMergeAttempt() > 0 {
		err := t.copyMergedManifest(ctx, st, peer)
		t.reply.Result, t.reply.UnreadableResult = err == nil, isUnreadable(err)
		if err != nil {
			return fmt.Errorf("copy the merged manifest: %w", err)
		}
	}
	items, err := t.items()
	if err != nil || len(items) == 0 {
		return err
	}
	unlock, err := t.Locks.Lock(ctx, run, itemKeys(items))
	if err != nil {
		return err
	}
	defer unlock()
	stored, wanted := t.findIntact(ctx, st, items)
	if len(wanted) > 0 {
		var pulled []item
		pulled, err = t.pull(ctx, st, peer, wanted)
		stored = append(stored, pulled...)
	}
	if len(stored) == 0 {
		return err
	}
	// Sync before reporting the copies. After a restart the client queries unreported copies like any
	// result, and keeps or deletes them as the log says.
	if serr := t.Store.Sync(); serr != nil {
		return errors.Join(err, serr)
	}
	if aerr := st.Ack(itemKeys(stored)); aerr != nil {
		return errors.Join(err, aerr)
	}
	for _, w := range stored {
		t.reply.Kept.Add(w.key.Partition, w.key.Attempt)
	}
	return err
}

// item is an attempt to copy.
type item struct {
	key    store.Key
	digest [32]byte // zero for a failed attempt without a checkpoint
}

func itemKeys(items []item) []store.Key {
	keys := make([]store.Key, len(items))
	for i, w := range items {
		keys[i] = w.key
	}
	return keys
}

func (t *Transfer) items() (list []item, err error) {
	for partition, attempt := range t.Fetch.GetOutputs().All() {
		offset := 32 * len(list)
		if offset+32 > len(t.Fetch.Digest) {
			return nil, errors.New("the list of outputs has fewer digests than outputs")
		}
		list = append(list, item{store.Key{Partition: partition, Attempt: attempt}, [32]byte(t.Fetch.Digest[offset:])})
	}
	return list, nil
}

// findIntact divides attempts into those that are here already, and the others. It reads every byte of the former: a copy that was
// dropped because it is damaged must not come back.
func (t *Transfer) findIntact(ctx context.Context, st *store.Run, list []item) (intact, others []item) {
	progress := writerFunc(func(b []byte) (int, error) {
		t.verified.Add(int64(len(b)))
		return len(b), ctx.Err()
	})
	for rec, err := range st.Records(Spans(t.Fetch.Outputs)) {
		w := list[len(intact)+len(others)]
		isFailure := w.digest == [32]byte{}
		if err == nil && (isFailure || rec.Digest == w.digest && st.HasFiles(rec, progress)) && st.HasLogs(ctx, rec, progress) {
			intact = append(intact, w)
		} else {
			others = append(others, w)
		}
	}
	return intact, others
}

// copyMergedManifest copies the merged manifest, unless it is here.
func (t *Transfer) copyMergedManifest(ctx context.Context, st *store.Run, peer wire.NodesClient) error {
	attempt, digest := t.Fetch.GetMergeAttempt(), t.Fetch.GetMergedDigest()
	if len(digest) != sha256.Size {
		return errors.New("the request has no digest")
	}
	if st.HasMerged(attempt, [32]byte(digest)) {
		return nil
	}
	if t.Room <= 0 {
		return errFull
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := peer.ReadResult(ctx, &wire.ReadResultRequest{Run: t.Fetch.Outputs.Run, MergeAttempt: attempt, Digest: digest})
	if err != nil {
		return err
	}
	w, err := st.CreateMerged(attempt)
	if err != nil {
		return err
	}
	defer func() { _ = w.Close() }() // no-op after Commit
	sum := sha256.New()
	_, err = io.Copy(io.MultiWriter(w, sum), wire.NewDataReader(func() ([]byte, error) {
		piece, err := stream.Recv()
		return piece.GetData(), cmp.Or(err, t.received(len(piece.GetData())))
	}))
	if err != nil {
		return err
	}
	if got := sum.Sum(nil); [32]byte(got) != [32]byte(digest) {
		return sheaf.Invalid.Errorf("it has the digest %x, not %x", got, digest)
	}
	return w.Commit()
}

// Spans returns the ranges of executions, whose columns are even.
func Spans(e *wire.Executions) []store.Span {
	spans := make([]store.Span, len(e.GetFirst()))
	for i, first := range e.GetFirst() {
		spans[i] = store.Span{First: int(first), Count: int(min(e.Count[i], sheaf.MaxPartitions)), Attempt: e.Attempt[i]}
	}
	return spans
}
