// Package transfer copies outputs, with their records and logs, between nodes: a [Transfer] pulls committed ones from a node that is
// drained, and a transient client calls [Push] to hand new ones to a holder's [Receiver]. It checks everything against its digest, and
// reports only durable copies. The servers' log decides which node holds an output.
package transfer

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/network/datatoken"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// maxConcurrentFiles is how many files of one attempt are read concurrently: enough to hide a round trip.
const maxConcurrentFiles = 8

// Transfer is one batch.
type Transfer struct {
	Fetch *wire.Fetch
	Store *store.Store
	Locks *Locks
	// Peer connects to the service of the node at an address.
	Peer func(address string) (wire.NodesClient, error)
}

// Do copies the outputs. The reply lists the copies and the reason for each failure.
func (t *Transfer) Do(ctx context.Context) *wire.Fetched {
	f := t.Fetch
	reply := &wire.Fetched{Id: f.GetId(), Kept: &wire.Executions{Run: f.GetOutputs().GetRun()}}
	if err := t.do(datatoken.NewContext(ctx, f.GetToken()), reply); err != nil {
		reply.Error = err.Error()
	}
	return reply
}

func (t *Transfer) do(ctx context.Context, reply *wire.Fetched) error {
	o := t.Fetch.GetOutputs()
	st, err := t.Store.Run(sheaf.RunID(o.GetRun()))
	if err != nil {
		return err
	}
	peer, err := t.Peer(t.Fetch.GetAddress())
	if err != nil {
		return err
	}
	if t.Fetch.GetMergeAttempt() > 0 {
		if err := t.copyMergedManifest(ctx, st, peer); err != nil {
			return err
		}
		reply.Result = true
	}
	items, err := t.items()
	if err != nil || len(items) == 0 {
		return err
	}
	unlock, err := t.Locks.Lock(ctx, sheaf.RunID(o.GetRun()), itemKeys(items))
	if err != nil {
		return err
	}
	defer unlock()
	stored, err := t.copyRecords(ctx, st, peer, items)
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
		reply.Kept.First = append(reply.Kept.First, uint32(w.key.Partition))
		reply.Kept.Count = append(reply.Kept.Count, 1)
		reply.Kept.Attempt = append(reply.Kept.Attempt, w.key.Attempt)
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

func (t *Transfer) items() ([]item, error) {
	o := t.Fetch.GetOutputs()
	if len(o.First) != len(o.Count) || len(o.First) != len(o.Attempt) {
		return nil, errors.New("the list of outputs has columns of different lengths")
	}
	var list []item
	for i, first := range o.First {
		for p := range min(o.Count[i], sheaf.MaxPartitions) {
			offset := 32 * len(list)
			if offset+32 > len(t.Fetch.Digest) {
				return nil, errors.New("the list of outputs has fewer digests than outputs")
			}
			list = append(list, item{store.Key{Partition: int(first + p), Attempt: o.Attempt[i]}, [32]byte(t.Fetch.Digest[offset:])})
		}
	}
	return list, nil
}

// copyMergedManifest copies the merged manifest.
func (t *Transfer) copyMergedManifest(ctx context.Context, st *store.Run, peer wire.NodesClient) error {
	attempt := t.Fetch.GetMergeAttempt()
	if f, err := st.OpenMerged(attempt); err == nil {
		f.Close()
		return nil
	}
	stream, err := peer.ReadResult(ctx, &wire.ReadResultRequest{Run: t.Fetch.Outputs.Run, MergeAttempt: attempt})
	if err != nil {
		return fmt.Errorf("read the merged manifest: %w", err)
	}
	w, err := st.CreateMerged(attempt)
	if err != nil {
		return err
	}
	defer func() { _ = w.Close() }() // no-op after Commit
	sum := sha256.New()
	for {
		p, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return fmt.Errorf("read the merged manifest: %w", err)
		}
		sum.Write(p.GetData())
		if _, err := w.Write(p.GetData()); err != nil {
			return err
		}
	}
	if got := [32]byte(sum.Sum(nil)); got != [32]byte(t.Fetch.GetMergedDigest()) {
		return fmt.Errorf("the merged manifest has the digest %x, not %x", got, t.Fetch.GetMergedDigest())
	}
	return w.Commit()
}

// copyRecords copies the wanted attempts and returns the ones in the store.
func (t *Transfer) copyRecords(ctx context.Context, st *store.Run, peer wire.NodesClient, list []item) ([]item, error) {
	var stored []item
	req := &wire.ReadRecordsRequest{Run: t.Fetch.Outputs.Run, Logs: true}
	var requested []item
	for _, w := range list {
		if rec, err := st.Record(w.key.Partition, w.key.Attempt); err == nil && rec.Digest == w.digest && st.HasFiles(rec) {
			stored = append(stored, w) // already here: an earlier reply was lost
			continue
		}
		requested = append(requested, w)
		req.First = append(req.First, uint32(w.key.Partition))
		req.Count = append(req.Count, 1)
		req.Attempt = append(req.Attempt, w.key.Attempt)
	}
	if len(requested) == 0 {
		return stored, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	recv, err := wire.Records(ctx, peer, req, wire.MaxManifest)
	if err != nil {
		return stored, fmt.Errorf("read records: %w", err)
	}
	for _, w := range requested {
		if err := t.copyRecord(ctx, st, peer, recv, w); err != nil {
			return stored, fmt.Errorf("partition %d, attempt %d: %w", w.key.Partition, w.key.Attempt, err)
		}
		stored = append(stored, w)
	}
	return stored, nil
}

// copyRecord copies one attempt: its record and logs, which recv returns in pieces, and its files.
func (t *Transfer) copyRecord(ctx context.Context, st *store.Run, peer wire.NodesClient, recv func() (*wire.ReadRecordsReply, error),
	w item) (err error) {
	first, err := recv()
	if err != nil {
		return fmt.Errorf("read its record: %w", err)
	}
	if int(first.GetPartition()) != w.key.Partition || first.GetAttempt() != w.key.Attempt {
		return fmt.Errorf("got the record of attempt %d at partition %d instead", first.GetAttempt(), first.GetPartition())
	}
	succeeded := w.digest != [32]byte{}
	if got := output.Digest(first.GetManifestJson()); succeeded && got != w.digest {
		return fmt.Errorf("its manifest has the digest %x, not %x as committed", got, w.digest)
	}
	logs, err := st.Logs(w.key)
	if err != nil {
		return err
	}
	appended := false
	defer func() {
		if !appended {
			logs.Discard()
		}
	}()
	for m := first; ; {
		for i, data := range [][]byte{m.GetStdout(), m.GetStderr()} {
			if len(data) > 0 {
				if _, err := logs.Write(i == 1, data); err != nil {
					return err
				}
			}
		}
		if !m.GetMore() {
			break
		}
		if m, err = recv(); err != nil {
			return fmt.Errorf("read its logs: %w", err)
		}
	}
	manifest := first.GetManifestJson()
	if !succeeded {
		manifest = nil // files of a failed attempt are not kept
	}
	if err := t.copyFiles(ctx, st, peer, w.key, manifest, first.GetPlacedAt()); err != nil {
		return errors.Join(err, st.DeleteOutput(w.key))
	}
	appended = true
	return st.Append(store.Record{
		Partition: w.key.Partition, Attempt: w.key.Attempt, Generation: first.GetGeneration(),
		Outcome: sheaf.Outcome(first.GetOutcome()), Failure: sheaf.FailureKind(first.GetFailure()), ExitCode: first.GetExitCode(),
		Started: time.UnixMilli(first.GetStartedMs()), Duration: time.Duration(first.GetDurationMs()) * time.Millisecond,
		CPU: time.Duration(first.GetCpuMs()) * time.Millisecond, PeakMemory: int64(first.GetPeakMemory()), Message: first.GetMessage(),
		Trace: first.GetTrace(), Manifest: manifest, Digest: w.digest,
	}, logs)
}

// copyFiles copies the files of an attempt and creates its links, unless its command has placed them somewhere.
func (t *Transfer) copyFiles(ctx context.Context, st *store.Run, peer wire.NodesClient, k store.Key, manifest []byte,
	placedAt string) error {
	list, err := output.Decode(manifest)
	if err != nil || len(list.Files) == 0 {
		return err
	}
	if err := acceptObjects(st, t.Fetch.GetBucket(), list); err != nil {
		return err
	}
	if placedAt != "" {
		return st.MarkPlaced([]store.Key{k}, placedAt)
	}
	roots, err := createRoots(st, k, list.Files)
	if err != nil {
		return err
	}
	defer roots.close()
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(maxConcurrentFiles)
	for _, f := range list.Files {
		g.Go(func() error { return writeFile(roots[f.Output], f, remoteFile(ctx, peer, t.Fetch.Outputs.Run, k, f)) })
	}
	return g.Wait()
}
